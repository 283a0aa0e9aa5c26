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
fn a_cell_is_reported_at_its_own_line() {
    let [value] = values();
    let sandbox = Sandbox::new();
    sandbox.write("in/a.csv", format!("\u{feff}password,name\n{}{value},ops\n", ",nobody\n".repeat(5000)));
    sandbox.expect("in", ". --rules builtin", 1, &["a.csv:5002"]);
}
