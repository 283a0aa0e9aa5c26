//! Groups of words whose presence in a name, a value, the surrounding text or a path is a feature.
//!
//! Text is normalized before the search: `dbPassword2` becomes `^_db_password_2_$`. So `_` marks the boundary of a word.

use crate::keywords::Keywords;
use std::sync::LazyLock;

pub(super) const SOURCE_CODE: &str = "py pyi js mjs cjs ts mts cts tsx jsx vue map go java rb php cs c h cc cpp hpp m mm rs \
                                      kt scala hs swift groovy dart ex exs erl lua pl clj coffee proto";
pub(super) const CONFIGURATION: &str =
    "yml yaml properties env ini conf cfg cnf toml config tf tfvars xml example sample dist";
pub(super) const SCRIPTS: &str = "sh bash zsh bat cmd ps1 sql";
pub(super) const DOCUMENTS: &str = "md mdx markdown rst txt html htm adoc asciidoc";

pub(super) fn has_extension(path: &str, extensions: &str) -> bool {
    let Some(dot) = memchr::memrchr(b'.', path.as_bytes()) else { return false };
    let extension = &path.as_bytes()[dot + 1..];
    extensions.as_bytes().split(|byte| *byte == b' ').any(|other| other.eq_ignore_ascii_case(extension))
}

/// A feature's name, and its words.
type Group = (&'static str, &'static str);

pub(super) static NAME: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        (
            "name_ends_password",
            "password_$ passwd_$ passphrase_$ pass_phrase_$ pass_word_$ _pass_$ pwd_$ _pw_$ storepass_$ keypass_$ \
            requirepass_$ erlang_cookie_$ passwort_$ kennwort_$ senha_$ contrasena_$ rootpw_$ bindpw_$ userpwd_$ password_prod password_dev password_staging password_confirm",
        ),
        ("name_ends_pass", "pass_$ pwd_$ _pw_$"),
        ("name_password", "password passwd passphrase _pass_ pwd_ _pw_"),
        ("name_ends_secret", "secret_$"),
        ("name_secret", "secret"),
        ("name_ends_token", "token_$"),
        ("name_token", "token_ tokens_"),
        ("name_ends_key", "key_$"),
        (
            "name_ends_credential",
            "api_key_$ apikey_$ access_key_$ secret_key_$ secretkey_$ auth_key_$ app_key_$ signing_key_$ \
            encryption_key_$ master_key_$ api_token_$ access_token_$ auth_token_$ client_secret_$ app_secret_$ jwt_secret_$",
        ),
        (
            "name_for_secret",
            "password_$ passwd_$ passphrase_$ _pass_$ pwd_$ secret_$ secret_key_$ secretkey_$ api_key_$ apikey_$ api_keys_$ \
            api_token_$ access_token_$ auth_token_$ signing_key_$ encryption_key_$ requirepass_$ storepass_$ keypass_$ \
            erlang_cookie_$ passwort_$ kennwort_$ senha_$ contrasena_$ rootpw_$ bindpw_$ jwt_key_$",
        ),
        ("name_only_key", "^_key_$ ^_keys_$"),
        ("name_only_keyword", "^_password_$ ^_token_$ ^_secret_$ ^_auth_$ ^_pass_$"),
        ("name_auth", "auth_ authorization authentic"),
        ("name_ends_auth", "auth_$ authorization_$"),
        ("name_credential", "credential _cred_ _creds_"),
        (
            "name_service",
            "api access _app client consumer refresh bearer _bot_ webhook license account jwt session cookie",
        ),
        ("name_private", "priv secret_key secretkey master sign encrypt shared hmac"),
        (
            "name_database",
            "_db_ database sql postgres _pg mongo redis rabbit smtp mail ldap datasource jdbc _root_ admin",
        ),
        (
            "name_public",
            "_pub_ _public_ _pubkey _publickey _publishable_ site_key host_key fingerprint _cert_ _certs_ _certificate_ thumbprint gpg_key recv_key",
        ),
        ("name_identifier", "_id_$ _ids_$ name_$ _arn_$ _ref_$ _sid_$ _user_$ alias_$ _uid_$"),
        ("name_location", "_url _uri path _file_$ _dir_$ endpoint _host location _page_$ route _link address_$"),
        (
            "name_metadata",
            "type field label length header_$ method prefix param _at_$ expir time size _mode format policy algo version regex pattern",
        ),
        (
            "name_message",
            "error _err_ message _msg text_$ title hint prompt description placeholder reset forgot invalid required",
        ),
        (
            "name_other_meaning",
            "author_ authors authority passport keyword passed bypass passes passive passing passthrough keyboard tokenize keyframe keycode key_code credit compass",
        ),
        (
            "name_lookup",
            "cache primary foreign partition sort object row_ map_ index routing idempot _next_ continuation _page_ _sync_ storage_key resourcekey",
        ),
        ("name_hash", "hash_ hashed_ hashes_ digest crypted _sha_ _md_5 checksum salt nonce"),
        ("name_test", "_test fake mock dummy example sample wrong _bad_ expected"),
        ("name_change", "_new_ _old_ confirm current"),
        ("name_getter", "_get_ _has_ _is_ _find _read _load _parse _check _add_"),
        ("name_setter", "_set_ _with_"),
        ("name_one_time", "otp_ _mfa_ _2_fa_"),
        ("name_key_schedule", "traffic shared_secret exporter handshake derived _seed_ _psk_"),
        ("name_csrf", "csrf xsrf authenticity"),
    ])
});

pub(super) static VALUE: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("value_password", "pass pwd"),
        ("value_only_password", "^_password_$ ^_pass_$ ^_passwd_$"),
        ("value_secret", "secret"),
        ("value_only_secret", "^_secret_$"),
        ("value_only_pass", "^_pass_$"),
        ("value_only_test", "^_test_$ ^_testing_$ ^_1234_$ ^_12345_$ ^_123456_$"),
        ("value_only_administrator", "^_admin_$ ^_root_$"),
        ("value_token", "token key auth credential"),
        ("value_placeholder", "example your placeholder redacted replace insert _here_ _todo _enter_ xxxx"),
        ("value_fake", "dummy fake sample invalid wrong _some _bad mock incorrect _not_"),
        ("value_change", "_new _old change"),
        ("value_test", "test _foo _bar _baz hello"),
        ("value_possessive", "^_my change super"),
        ("value_account", "admin root guest user postgres mysql default"),
        ("value_sequence", "1234 abcd qwer asdf 4567 0102030 deadbeef"),
        (
            "value_algorithm",
            "_sha_ _rsa_ _aes_ _md_5 _ssh_ _utf_ hmac ecdsa pkcs _x_509 25519 base_64 oauth_2 int_32 int_64",
        ),
        ("value_reference", "_env_ environ config settings _this_ _self_ _var_ _vars_ options params _args_ vault"),
    ])
});

/// The word groups for the text between a name and its value.
pub(super) static OPERATOR: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("through_lookup", "env get fetch read load find param query select require"),
        ("through_conversion", "byte decode string from hex buffer encode"),
        ("through_optional", "_some_ option _just_"),
        ("through_basic", "basic"),
    ])
});

/// For the host of a URL that contains a password.
pub(super) static HOST: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("host_local", "localhost _127_0_"),
        ("host_sample", "example ^_host _foo _bar_ ^_my ^_some ^_your ^_server_ domain"),
        ("host_public", "_com_$ _net_$ _org_$ _io_$"),
    ])
});

/// For the text directly before a name.
pub(super) static PREFIX: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("after_qualifier", "checksum_$ public_$ primary_$ unique_$ foreign_$ hashed_$ _user_$ _account_$"),
        ("after_declaration", "const_$ _var_$ _let_$ _val_$ string_$ export_$ define_$ _env_$"),
    ])
});

pub(super) static CONTEXT: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("near_account", "user login email"),
        ("near_server", "host _port_ database _db_ server"),
        ("near_local", "localhost _127_0_"),
        ("near_example", "example _e_g_ sample"),
        ("near_client", "client_id app_id appid consumer access_key api_key"),
        ("near_signing", "jwt issuer signing"),
        ("near_oauth", "oauth bearer expires authorization"),
        (
            "near_cryptography",
            "plaintext cipher _iv_ nonce vector digest _tag_ _aad_ _msg_ curve _ct_ _pt_ _salt_ _rfc_ _pub_ public_key",
        ),
        ("near_assertion", "assert expect should _want"),
        ("near_environment", "_env_ environment export docker"),
        ("near_documentation", "_param_ _the_ _you_ _your_"),
        ("near_request", "curl http _post_ header"),
        ("near_badge", "badge shields _svg_ _img_ href"),
        ("near_test", "_test mock fake"),
        ("near_hash", "hash _sha_ crypt checksum"),
    ])
});

/// For a longer text around the assignment. It is not normalized, to save time.
pub(super) static WIDE_CONTEXT: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        (
            "wide_vectors",
            "plaintext ciphertext plain_text cipher_text vector rfc nist.gov fips nonce iv: iv= iv\" _iv iv_",
        ),
        ("wide_algorithm", "aes gcm cbc chacha salsa hkdf hmac 25519 ecdh ecdsa curve blake prf siphash"),
        ("wide_decoding", "hex"),
        ("wide_account", "user login account client_id clientid"),
    ])
});

/// For the rest of the line.
pub(super) static LINE: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("line_account", "user login email"),
        ("line_assertion", "assert expect should _want"),
        ("line_link", "http"),
        ("line_parser", "parse"),
    ])
});

pub(super) static PATH: LazyLock<Vocabulary> = LazyLock::new(|| {
    Vocabulary::new(&[
        ("path_test", "_test _unittest _conftest _spec_ _specs_ fixture mock"),
        ("path_example", "example sample demo _doc_ _docs_ _documentation_"),
        ("path_readme", "readme"),
        ("path_deployment", "docker workflow travis deploy helm chart"),
        ("path_cryptography", "crypt cipher _tls_ _ssl_ _ssh_"),
        ("path_translation", "locale _i_18_n_ _lang_ _langs_ _language_ _languages_ translation messages"),
        ("path_configuration", "config settings _env_ compose application secret credential"),
        ("path_generated", "_min_ bundle _map_$ _lock_ vendor"),
    ])
});

#[derive(Debug)]
pub(super) struct Vocabulary {
    names: Vec<&'static str>,
    words: Keywords,
    /// The index of each word's group.
    groups: Vec<usize>,
    #[cfg(test)]
    listed: Vec<&'static str>,
}

impl Vocabulary {
    fn new(groups: &[Group]) -> Self {
        let words =
            groups.iter().enumerate().flat_map(|(index, (_, words))| words.split(' ').map(move |word| (index, word)));
        let (indexes, words): (Vec<_>, Vec<_>) = words.unzip();
        let names = groups.iter().map(|(name, _)| *name).collect();
        Self {
            names,
            words: Keywords::new(&words).expect("the vocabulary is small"),
            groups: indexes,
            #[cfg(test)]
            listed: words,
        }
    }

    /// Each group's name, and whether one of its words occurs in a text.
    pub(super) fn search(&self, text: &[u8]) -> impl Iterator<Item = (&'static str, bool)> {
        let mut present = 0u64;
        self.words.each(text, |word| present |= 1 << self.groups[word.number]);
        self.names.iter().enumerate().map(move |(index, name)| (*name, present >> index & 1 == 1))
    }
}

/// The words of all groups, without their boundary marks.
#[cfg(test)]
pub(super) fn all_words() -> std::collections::BTreeSet<&'static str> {
    let all = [&NAME, &VALUE, &OPERATOR, &HOST, &PREFIX, &CONTEXT, &WIDE_CONTEXT, &LINE, &PATH];
    let words = all.into_iter().flat_map(|vocabulary| &vocabulary.listed);
    words.map(|word| word.trim_matches(|character: char| !character.is_ascii_alphanumeric())).collect()
}

pub(super) fn normalize(text: &[u8]) -> Vec<u8> {
    let mut normalized = Vec::with_capacity(text.len() * 2 + 4);
    normalized.extend(b"^_");
    let mut previous = b'_';
    for &byte in text {
        let is_boundary = !byte.is_ascii_alphanumeric()
            || byte.is_ascii_digit() != previous.is_ascii_digit()
            || (byte.is_ascii_uppercase() && previous.is_ascii_lowercase());
        if is_boundary && previous.is_ascii_alphanumeric() {
            normalized.push(b'_');
        }
        if byte.is_ascii_alphanumeric() {
            normalized.push(byte.to_ascii_lowercase());
        }
        previous = byte;
    }
    normalized.extend(if previous.is_ascii_alphanumeric() { &b"_$"[..] } else { b"$" });
    normalized
}
