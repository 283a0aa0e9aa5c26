//! The built-in rules find secrets in the columns of CSV files and SQL dumps.

use crate::assignments::{ALPHANUMERIC, find, random_text};
use crate::sandbox::Sandbox;
use rand::SeedableRng;
use rand_chacha::ChaCha8Rng;

fn values<const N: usize>() -> [String; N] {
    let mut random = ChaCha8Rng::seed_from_u64(1);
    [(); N].map(|()| format!("7q{}", random_text(&mut random, ALPHANUMERIC, 22)))
}

#[test]
fn each_cell_of_a_secret_column_is_found_and_no_other() {
    let [first, second, other] = values();
    for (path, template) in [
        ("a.csv", "id,§\n°,¹\n°,²\n"),
        ("a.CSV", "\"§\";\"note\"\r\n\"¹\";\"a \"\"b\"\";\r\n°\"\r\n\r\n²;°"),
        ("a.csv", "sep=;\rnote;§\r1,5;¹\r;\r°\r°; ² \r"),
        ("a.csv.gz", "Passwords of the shop,\n# exported\nid,§\n°,¹\n°,²\n"),
        ("a.csv", "§\n¹\n²\n"),
        ("a.sql", "INSERT [dbo].[t] ([id], [§]) VALUES (1, N'¹'), ('°', N'²')"),
        ("a.sql", "INSERT INTO t (id, §) OVERRIDING SYSTEM VALUE VALUES ('C:\\', '¹'), ('it\\'s', '²');"),
        ("a.csv", "note,§\n\"stray,¹\n\"a\",²\n"),
        ("a.sql", "COPY t (note, §) FROM stdin;\n\"a\t¹\nb\"\t²\n\\.\n"),
        ("a.sql", "INSERT INTO t ([first name], größe, §) VALUES ('°', 1, '¹'), ('', 2, '²')"),
        ("a.tsv", "id\t§\tnote\n°\t¹\té\n\t²\t°\n"),
        ("a.sql", "INSERT INTO t (id, §) VALUES ('°', '¹'), ('a''),', '²');"),
        ("a.sql", "insert into `t`\n(`id`,\n `§`) values\n(f(1, '°'), '¹'),\n(2, NULL),\n('\\'', \"²\");"),
        ("a.sql", "INSERT INTO t ([§]) VALUES (N'¹')\nINSERT INTO t (id) VALUES ('°')\nINSERT INTO t (§) VALUES ('²')"),
        ("a.sql", "COPY t (id, §) FROM stdin;\n°\t¹\n2\t\\N\n3\t²\n\\.\n\n1\t°\n"),
        ("a.py", "run(\"INSERT INTO t (§, id) VALUES ('¹', '°'), ('²', ?)\")"),
    ] {
        for (name, rule) in [("password", "generic-password"), ("api_token", "generic-secret")] {
            let text = template.replace('§', name).replace('¹', &first).replace('²', &second).replace('°', &other);
            assert_eq!(find(path, &text), [(rule, first.clone()), (rule, second.clone())], "{text}");
        }
    }
}

#[test]
fn hashes_and_other_columns_are_not_found() {
    let [value] = values();
    let hash = format!("$2b$12${value}{value}abcde");
    assert_eq!(find("a.csv", &format!("name,password\nops,{hash}\n")), []);
    assert_eq!(find("a.csv", &format!("passport,keyword\n{value},{value}\n")), []);
}

#[test]
#[ignore = "slow"]
fn rows_are_found_at_their_own_lines_in_every_part_of_a_large_file() {
    let [value] = values();
    let sandbox = Sandbox::new();
    let note = "é, a note ".repeat(200);
    let tables = [
        ("a.csv", "\u{feff}password,note\n", "¤,\"§\"\n"),
        ("b.sql", "INSERT INTO t (password, note) VALUES\n", "('¤', '§'),\n"),
        ("c.sql", "COPY t (password, note) FROM stdin;\n", "¤\t§\n"),
    ];
    // The file has three parts. Every row near a boundary has a secret.
    let has_secret = |row: &usize| row.is_multiple_of(500) || (1850..1940).contains(row);
    let mut expected = Vec::new();
    for (name, header, template) in tables {
        let template = template.replace('§', &note);
        let rows = (0..=4000).map(|row| template.replace('¤', if has_secret(&row) { &value } else { "" }));
        sandbox.write(&format!("in/{name}"), header.to_owned() + &rows.collect::<String>());
        expected.extend((0..=4000).filter(has_secret).map(|row| format!("{name}:{}", row + 2)));
    }
    sandbox.expect("in", ". --rules builtin", 1, &Vec::from_iter(expected.iter().map(String::as_str)));
}
