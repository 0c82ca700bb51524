//! The flags of the commands that decide about an operation, and those that every action has.

use clap::{
    Args,
    builder::{StringValueParser, TypedValueParser},
};
use idem_core::{admin::Decided, error::Invalid};

#[derive(Args)]
pub(crate) struct Settle {
    /// The operation and the version that you saw, as `idem show` prints them
    #[arg(value_name = "NAME@VERSION", value_parser = seen)]
    pub(crate) seen: (String, String),
    /// The effect happened, with this result, such as `charge=ch_3QK9`. A result with fields is JSON. The name
    /// of an effect may be a JSON string, here and in --not-done
    ///
    /// A bare word has to be an id, or a result that an earlier call has returned, since the handler would book a
    /// word such as `declined` as the id of a payment. Quote any other text, as in `'charge="Declined"'`. If the
    /// earlier results are plain ids, a word that cannot be one of them is refused even in quotes.
    #[arg(long, value_name = "EFFECT=RESULT", value_parser = happened)]
    pub(crate) happened: Vec<(String, String)>,
    /// The effect did not happen; `handler` for a handler that runs at most once
    #[arg(long, value_name = "EFFECT")]
    pub(crate) not_done: Vec<String>,
    /// Give the effects that did not happen new provider keys
    ///
    /// Use it if the provider replays an error under the old keys. If an effect has happened after all, it is
    /// then done twice.
    #[arg(long, requires = "not_done")]
    pub(crate) new_key: bool,
    /// Read the results as JSON of any type: `12` is a number, and `"12"` is text. Without it, a result must be like the last ones
    ///
    /// `idem show` prints the shape of recent results, which is their JSON type with its fields. `null`, for
    /// `None`, needs this flag too, unless a recent result was `null`. The flag lets no word pass for an id.
    #[arg(long)]
    pub(crate) any_shape: bool,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Answer {
    /// The operation and the version that you saw, as `idem show` prints them
    #[arg(value_name = "NAME@VERSION", value_parser = seen)]
    pub(crate) seen: (String, String),
    /// The HTTP status, such as 201
    #[arg(value_parser = clap::value_parser!(u16).range(200..=599))]
    pub(crate) status: u16,
    /// The body, or `@` and the name of a file of up to 16 MiB
    #[arg(long, default_value = "")]
    pub(crate) body: String,
    /// The header `Content-Type` of the body
    #[arg(long, default_value = "application/json")]
    pub(crate) content_type: String,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Args)]
pub(crate) struct Order {
    /// The name in the logs, the operation or the client's key. With a version, it must not have changed since
    #[arg(value_name = "NAME[@VERSION]", required_unless_present = "scope", conflicts_with = "scope")]
    pub(crate) operation: Option<String>,
    /// All open operations of this account, as `idem show --reveal` prints it, or of the job with this name
    #[arg(long, allow_hyphen_values = true)]
    pub(crate) scope: Option<String>,
    #[command(flatten)]
    pub(crate) decided: Decision,
}

#[derive(Debug, Args)]
pub(crate) struct Ask {
    /// Do not ask for confirmation
    #[arg(long)]
    pub(crate) yes: bool,
    /// Make every check, and write nothing
    #[arg(long)]
    pub(crate) dry_run: bool,
}

#[derive(Debug, Args)]
pub(crate) struct Decision {
    /// Your reason, which is recorded
    #[arg(long, value_name = "REASON", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) why: String,
    /// Your name, which is recorded with the reason
    #[arg(long, env = "USER", value_name = "NAME", value_parser = person(), default_value = "", hide_default_value = true)]
    pub(crate) by: String,
    #[command(flatten)]
    pub(crate) ask: Ask,
}

#[derive(Debug, Args)]
pub(crate) struct Signature {
    /// Your reason for an action, which is recorded
    #[arg(long, value_name = "REASON", default_value = "no reason was given")]
    why: String,
    /// Your name, which is recorded with the reason
    #[arg(long, env = "USER", value_name = "NAME", value_parser = person(), default_value = "", hide_default_value = true)]
    by: String,
}

impl Signature {
    pub(crate) fn decided(&self) -> Result<Decided, Invalid> {
        Decided::new(self.by.trim(), self.why.trim())
    }
}

/// Containers and cron jobs often lack the variable `USER`, or leave it empty.
fn person() -> impl TypedValueParser<Value = String> {
    let account = || whoami::username().unwrap_or_else(|_| "an unnamed account".to_owned());
    StringValueParser::new().map(move |name| if name.is_empty() { account() } else { name })
}

fn seen(text: &str) -> Result<(String, String), String> {
    let (operation, version) =
        text.rsplit_once('@').ok_or("look at it with `idem show`, which prints NAME@VERSION")?;
    Ok((operation.to_owned(), version.to_owned()))
}

fn happened(text: &str) -> Result<(String, String), String> {
    let (effect, result) = text.split_once('=').ok_or("write the effect, `=` and its result")?;
    Ok((effect.to_owned(), result.to_owned()))
}
