//! Assignments in configuration and source code, under the built-in rules. The parts are a file's name and its text.

#![no_main]

use std::cell::RefCell;
use std::sync::LazyLock;

use gossip_fuzz::{join, parts};
use gossip_scan::engine::{Engine, Scanner};
use gossip_scan::rules::{FileContext, Rules};
use gossip_scan::text::Part;

gossip_fuzz::target!();

static ENGINE: LazyLock<Engine> =
    LazyLock::new(|| Engine::new(Rules::builtin(false).expect("valid rules"), true).expect("valid rules"));

thread_local! {
    static SCANNER: RefCell<Scanner<'static>> = RefCell::new(ENGINE.scanner());
}

fn run(input: &[u8]) -> bool {
    let mut parts = parts(input).map(String::from_utf8_lossy);
    let (path, text) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    !SCANNER.with_borrow_mut(|scanner| scanner.scan(FileContext::file(&path), &Part::whole(&text))).is_empty()
}

fn seeds() -> Vec<Vec<u8>> {
    let files = [
        (".env", "export DB_PASSWORD=$\n"),
        ("app.json", "{\"name\": \"password\", \"value\": \"$\", \"é\": 1}\n"),
        ("app.py", "login(\"admin\", \"$\")\nif password == decode('$'): set(\"secret\", \"$\")\n"),
        ("app.c", "char key[] = {0x1f, 0x8b, 0x27, 0x99, 0xa4, 0x5c, 0x01, 0xee};\n#define PASSWORD \"$\"\n"),
        ("app.xml", "<password>$</password>\n<add key=\"token\" value=\"$\"/>\n"),
        ("run.sh", "mysql -uroot -p$\ncurl -u me:$ -H 'Authorization: Bearer $' --password $\n"),
        ("app.yaml", "url: postgres://app:$@db/app\npassword: |\n  $\n"),
        ("secret.yaml", "apiVersion: v1\nkind: Secret\nstringData:\n  key: $\n"),
        ("users.csv", "user,password\nme,\"$\"\n"),
        ("users.sql", "CREATE USER me IDENTIFIED BY '$';\nINSERT INTO users (name, password) VALUES ('me', '$');\n"),
        ("list.json", "{\"api_keys\": [\n  \"$\", /* old */\n  \"$\" // new\n]}\n"),
        ("list.yaml", "tokens:\n  # old\n  - $\n  - '$'\nsecret: >-\n  $$$\n  $\npassword:\n  $\nkeys: [$, $]\n"),
        ("List.java", "var passwords = List.of(\"$\", read(1, 2), \"$\");\nString[] tokens = new String[] {\"$\"};\n"),
        ("list.py", "SECRET = (  # wrapped\n    '$'\n    '$'\n)\nTOKEN = \\\n    '$'\n"),
        ("password.txt", "$\nthe password is $\n"),
    ];
    // The last line is a finding whatever the model makes of the others.
    let value: String = (0..20_u8).map(|n| char::from(b"aK0"[usize::from(n % 3)] + n * 7 % 10)).collect();
    files.map(|(path, text)| join(&[path, &format!("{text}\ndb_password = \"$\"\n").replace('$', &value)])).into()
}
