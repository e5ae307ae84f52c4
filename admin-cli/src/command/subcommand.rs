//! Nouns and verbs: `millrace <noun> <verb>`.

use clap::Args;

use super::{Cx, Example};
use crate::error::Error;
use crate::output::Answer;

/// One verb of one noun: what a person types are its fields, what it tells is its answer.
pub trait Verb: Args {
    type Answer: Answer;

    /// At the end of `--help`, and run by a test; the most usual one first.
    const EXAMPLES: &'static [Example];

    /// Does it.
    ///
    /// # Errors
    /// Say what was not done, and what helps. Where one of several things fails, [`Cx::complain`] tells it, and the
    /// answer holds the others.
    async fn run(self, cx: &mut Cx) -> Result<Self::Answer, Error>;
}

/// Runs a verb and prints its answer.
pub async fn perform(verb: impl Verb, cx: &mut Cx) -> Result<(), Error> {
    let answer = verb.run(cx).await?;
    cx.print(&answer)
}

/// A noun with its verbs; [`noun!`] makes it.
pub trait Noun: clap::Subcommand {
    /// Runs the verb that was typed, and prints its answer.
    async fn run(self, cx: &mut Cx) -> Result<(), Error>;

    /// The words of each verb, with its examples.
    fn examples() -> Vec<(Vec<String>, &'static [Example])>;
}

/// Makes a noun of its verbs, each a type that implements [`Verb`]. The doc comment is the noun's help; the verbs'
/// stand at their types. Nouns of their own follow after `nouns`.
macro_rules! noun {
    (
        $(#[$about:meta])*
        $noun:ident { $($verb:ident($type:ty)),* $(,)? }
        $(nouns { $($inner:ident($of:ty)),* $(,)? })?
    ) => {
        $(#[$about])*
        #[derive(Debug, clap::Subcommand)]
        pub enum $noun {
            $($(#[command(subcommand)] $inner($of),)*)?
            $(
                #[command(after_help = $crate::command::help(<$type as $crate::command::Verb>::EXAMPLES))]
                $verb($type),
            )*
        }

        impl $crate::command::Noun for $noun {
            async fn run(self, cx: &mut $crate::command::Cx) -> Result<(), $crate::error::Error> {
                match self {
                    $($($noun::$inner(noun) => Box::pin($crate::command::Noun::run(noun, cx)).await,)*)?
                    $($noun::$verb(verb) => Box::pin($crate::command::perform(verb, cx)).await,)*
                }
            }

            fn examples() -> Vec<(Vec<String>, &'static [$crate::command::Example])> {
                let all = <$noun as clap::Subcommand>::augment_subcommands(clap::Command::new("millrace"));
                let mut names = all.get_subcommands().map(|command| command.get_name().to_owned());
                let mut examples = Vec::new();
                $($(
                    let name = names.next().unwrap_or_default();
                    for (mut words, of) in <$of as $crate::command::Noun>::examples() {
                        words.insert(0, name.clone());
                        examples.push((words, of));
                    }
                )*)?
                $(examples.extend([(names.by_ref().take(1).collect(), <$type as $crate::command::Verb>::EXAMPLES)]);)*
                examples
            }
        }
    };
}

pub(crate) use noun;
