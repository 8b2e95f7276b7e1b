//! `completion`.

use clap::Args;
use clap_complete::Shell;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  source <(onrush completion bash)
  onrush completion bash > /etc/bash_completion.d/onrush
  onrush completion zsh > \"${fpath[1]}/_onrush\"
  onrush completion fish > ~/.config/fish/completions/onrush.fish")]
pub(crate) struct CompletionArgs {
    /// The shell
    pub(crate) shell: Shell,
}
