//! Decides how each placeholder of a command will be parsed.

use super::syntax::Token;
use crate::work::job::arguments;
use crate::work::job::shell::Shell;
use crate::work::job::shell::placeholders::{self, Context, Place};

/// For each word, the place of each value in it. `shell` runs one of the words as its script.
pub(super) fn find(words: &[Vec<Token>], shell: Option<Shell>) -> Vec<Vec<Place>> {
    let outlines: Vec<Vec<u8>> = words.iter().map(|word| outline(word)).collect();
    let outlines: Vec<&[u8]> = outlines.iter().map(Vec::as_slice).collect();

    let of_word = |(index, word): (usize, &Vec<Token>)| {
        let preceding = &outlines[..index];
        let is_remote = arguments::is_remote(preceding);
        // With `sh -c {}`, the items are meant to be commands.
        let is_script = shell.is_some_and(|shell| index == shell.operand) && word.len() > 1;
        if is_script && !is_remote && shell.is_some_and(|shell| shell.is_posix) {
            return placeholders::places(outlines[index]);
        }

        // The script decides what its own arguments mean.
        let is_parameter = shell.is_some_and(|shell| index >= shell.operand);
        let accepts_option = !is_parameter && arguments::accepts_option(preceding);
        let is_printed = arguments::is_one_of(outlines[0], &arguments::PRINTING);
        let is_command = is_remote || arguments::is_command(preceding, outlines[index]);
        let is_code = is_command || arguments::has_quotes(outlines[index]);

        let place = |at: usize| {
            let before = outline(&word[..at]);
            let context = match arguments::is_enclosed(&before, &outline(&word[at + 1..])) {
                _ if is_script => Context::Code,
                true => Context::Name,
                false if is_code || (arguments::is_operand(&before) && !is_printed) => Context::Code,
                false => Context::Text,
            };
            Place { context, may_be_option: accepts_option && at == 0 }
        };
        (0..word.len()).filter(|at| word[*at].value().is_some()).map(place).collect()
    };
    words.iter().enumerate().map(of_word).collect()
}

/// The word with `{}` for each value, and nowhere else. The other placeholders never have special characters.
fn outline(word: &[Token]) -> Vec<u8> {
    let part = |token: &Token| match token {
        Token::Text(text) => String::from_utf8_lossy(text).replace("{}", "{_}"),
        Token::Value(_) => "{}".into(),
        Token::From | Token::To | Token::Number | Token::Slot => "0".into(),
    };
    word.iter().map(part).collect::<String>().into_bytes()
}
