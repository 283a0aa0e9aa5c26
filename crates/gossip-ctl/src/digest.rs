use std::io::Write;

use gossip_client::Client;

use crate::args::Global;
use crate::failure::Failure;

#[derive(clap::Args, Debug)]
pub struct Args {}

pub(crate) async fn compare(_: &Client, _: &Global, _: Args, _: &mut dyn Write) -> Result<(), Failure> {
    Err(Failure::Internal("SEAM".into()))
}
