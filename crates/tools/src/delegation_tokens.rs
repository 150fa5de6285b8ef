//! `kafka-delegation-tokens`: creates, renews, expires and describes delegation tokens.
//!
//! A delegation token (KIP-48) lets a client log in with SCRAM in the name of the token's owner. Its HMAC is the
//! password, and also identifies the token in `--renew` and `--expire`.

use crate::exit::ToolExit;
use crate::options::Options;
use crate::usage::Effect::Destructive;
use crate::usage::Number::Long;
use crate::usage::{BOOTSTRAP_SERVER, COMMAND_CONFIG, HELP, Usage, VERSION, actions, option, section};
use crate::{admin, date, java_exceptions, print_line, print_without_newline};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use ottla_client::client::Client;
use ottla_client::client::failure::ClientError;
use ottla_decisions::auth::tokens::parts;
use ottla_messages::create_delegation_token_request::{CreatableRenewers, CreateDelegationTokenRequest};
use ottla_messages::describe_delegation_token_request::{DescribeDelegationTokenOwner, DescribeDelegationTokenRequest};
use ottla_messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use ottla_messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use ottla_types::Timestamp;

#[rustfmt::skip]
pub const USAGE: Usage = Usage {
    name: "ottla delegation-tokens",
    about: "Create, renew, expire and describe delegation tokens",
    sections: &[
        actions(&[
            option("--create", "Create a token; needs --max-life-time-period"),
            option("--renew", "Extend a token; needs --hmac and --renew-time-period"),
            option("--expire", "Expire a token early; needs --hmac and --expiry-time-period").effect(Destructive),
            option("--describe", "Print the tokens of --owner-principal"),
        ]),
        section("Token", &[
            option("--hmac [BASE64]", "The token's HMAC, as printed by --create"),
            option("--owner-principal [TYPE:NAME]",
                "The token's owner. By default, you own the tokens that you create"),
            option("--renewer-principal [TYPE:NAME]", "Who else may renew the new token; can be repeated"),
            option("--max-life-time-period [MS]", "How long renewals can keep it alive; -1 for the broker's limit")
                .number(Long),
            option("--renew-time-period [MS]", "How long it is valid from now; -1 for the broker's default")
                .number(Long),
            option("--expiry-time-period [MS]", "How long it stays valid; -1 expires it immediately").number(Long),
        ]),
        section("General options", &[BOOTSTRAP_SERVER.required(), COMMAND_CONFIG.required(), HELP, VERSION]),
    ],
    examples: &[
        ("Create a token for the user in alice.properties",
         "ottla delegation-tokens create --max-life-time-period -1 --bootstrap-server localhost:9092 --command-config \
          alice.properties"),
        ("List that user's tokens",
         "ottla delegation-tokens describe --owner-principal User:alice --bootstrap-server localhost:9092 \
          --command-config alice.properties"),
        ("Expire a token",
         "ottla delegation-tokens expire --hmac \"$HMAC\" --expiry-time-period -1 --bootstrap-server localhost:9092 \
          --command-config alice.properties"),
    ],
    ..Usage::EMPTY
};

const ACTIONS: [&str; 4] = ["create", "renew", "expire", "describe"];

pub async fn run(arguments: Vec<String>) -> Result<(), ToolExit> {
    let options = Options::parse(&USAGE, &arguments)?;
    options.help_or_version()?;
    check(&options)?;
    let mut client = admin(&options).await?;
    if options.has("create") {
        create(&mut client, &options).await
    } else if options.has("renew") {
        renew(&mut client, &options).await
    } else if options.has("expire") {
        expire(&mut client, &options).await
    } else {
        describe(&mut client, &options).await
    }
}

/// Checks that there is exactly one action with its own options. `--command-config` is required, because brokers accept
/// these requests only from clients that have logged in.
fn check(options: &Options) -> Result<(), ToolExit> {
    if ACTIONS.into_iter().filter(|action| options.has(action)).count() != 1 {
        return Err(options.usage("Command must include exactly one action: --create, --renew, --expire or --describe"));
    }
    options.require(&["bootstrap-server", "command-config"])?;
    for (action, required) in [
        ("create", &["max-life-time-period"][..]),
        ("renew", &["hmac", "renew-time-period"]),
        ("expire", &["hmac", "expiry-time-period"]),
    ] {
        if options.has(action) {
            options.require(required)?;
        }
    }
    options.exclude("create", &["hmac", "renew-time-period", "expiry-time-period"])?;
    let of_creation = ["max-life-time-period", "owner-principal"];
    options.exclude("renew", &of_creation)?;
    options.exclude("renew", &["renewer-principal", "expiry-time-period"])?;
    options.exclude("expire", &of_creation)?;
    options.exclude("expire", &["renew-time-period"])?;
    let of_others = [
        "renew-time-period",
        "max-life-time-period",
        "hmac",
        "expiry-time-period",
    ];
    options.exclude("describe", &of_others)
}

/// A delegation token, as a row of the table.
struct Row {
    id: String,
    hmac: Bytes,
    owner: String,
    /// The principal that created the token. It differs from the owner if the token was made for another user.
    requester: String,
    renewers: Vec<String>,
    /// Issue date, expiry date and maximum date.
    times: [Timestamp; 3],
}

/// Formats a time to the minute, in UTC.
fn minute(time: Timestamp) -> String {
    date::format(time, "yyyy-MM-dd'T'HH:mm").unwrap_or_default()
}

fn row(cells: [&str; 8]) {
    let [id, hmac, owner, requester, renewers, issue, expiry, max] = cells;
    print_line(format_args!(
        "\n{id:<15} {hmac:<30} {owner:<15} {requester:<15} {renewers:<25} {issue:<15} {expiry:<15} {max:<15}"
    ));
}

fn show(tokens: &[Row]) {
    row([
        "TOKENID",
        "HMAC",
        "OWNER",
        "REQUESTER",
        "RENEWERS",
        "ISSUEDATE",
        "EXPIRYDATE",
        "MAXDATE",
    ]);
    for token in tokens {
        let [issue, expiry, max] = token.times.map(minute);
        row([
            &token.id,
            &BASE64_STANDARD.encode(&token.hmac),
            &token.owner,
            &token.requester,
            &listed(&token.renewers),
            &issue,
            &expiry,
            &max,
        ]);
    }
}

fn listed(principals: &[String]) -> String {
    format!("[{}]", principals.join(", "))
}

fn refused(failure: ClientError) -> ToolExit {
    ToolExit::failed(java_exceptions::exception(&failure))
}

async fn create(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let renewers = options.principals("renewer-principal")?;
    // -1 asks for the broker's maximum lifetime.
    let max_lifetime_ms = options.parsed("max-life-time-period")?.unwrap_or(-1);
    print_line(format_args!(
        "Calling create token operation with renewers :{} , max-life-time-period :{max_lifetime_ms}",
        listed(&renewers)
    ));
    let owner = options.principals("owner-principal")?.into_iter().next();
    let (owner_principal_type, owner_principal_name) = owner.map(|owner| parts(&owner)).unzip();
    let request = CreateDelegationTokenRequest {
        owner_principal_type,
        owner_principal_name,
        renewers: renewers
            .iter()
            .map(|renewer| {
                let (principal_type, principal_name) = parts(renewer);
                CreatableRenewers {
                    principal_type,
                    principal_name,
                }
            })
            .collect(),
        max_lifetime_ms,
    };
    let made = client.admin_checked(&request).await.map_err(refused)?;
    print_line(format_args!(
        "Created delegation token with tokenId : {}",
        made.token_id
    ));
    show(&[Row {
        id: made.token_id.into(),
        hmac: made.hmac,
        owner: format!("{}:{}", made.principal_type, made.principal_name),
        requester: format!(
            "{}:{}",
            made.token_requester_principal_type, made.token_requester_principal_name
        ),
        renewers,
        times: [made.issue_timestamp_ms, made.expiry_timestamp_ms, made.max_timestamp_ms],
    }]);
    Ok(())
}

/// Returns `--hmac` as the user gave it, in base64, and decoded.
fn hmac(options: &Options) -> Result<(&str, Bytes), ToolExit> {
    let text = options.text("hmac")?.unwrap_or_default();
    let decoded = BASE64_STANDARD.decode(text);
    let decoded = decoded.map_err(|error| ToolExit::failed(format!("--hmac: {error}")))?;
    Ok((text, decoded.into()))
}

/// Extends the life of a token, and prints its new expiry date. A period of -1 asks for the broker's default.
async fn renew(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let (text, hmac) = hmac(options)?;
    let renew_period_ms = options.parsed("renew-time-period")?.unwrap_or(-1);
    print_line(format_args!(
        "Calling renew token operation with hmac :{text} , renew-time-period :{renew_period_ms}"
    ));
    let request = RenewDelegationTokenRequest { hmac, renew_period_ms };
    let answer = client.admin_checked(&request).await.map_err(refused)?;
    let until = minute(answer.expiry_timestamp_ms);
    print_without_newline(&format!("Completed renew operation. New expiry date : {until}"));
    Ok(())
}

/// Moves the expiry date of a token to the given period from now. A negative period ends the token at once.
async fn expire(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let (text, hmac) = hmac(options)?;
    let expiry_time_period_ms = options.parsed("expiry-time-period")?.unwrap_or(-1);
    print_line(format_args!(
        "Calling expire token operation with hmac :{text} , expire-time-period :{expiry_time_period_ms}"
    ));
    let request = ExpireDelegationTokenRequest {
        hmac,
        expiry_time_period_ms,
    };
    let answer = client.admin_checked(&request).await.map_err(refused)?;
    let until = minute(answer.expiry_timestamp_ms);
    print_without_newline(&format!("Completed expire operation. New expiry date : {until}"));
    Ok(())
}

/// Prints the tokens of the given owners. Without owners, the request contains an empty list and no token is found, as
/// with Kafka's tool.
async fn describe(client: &mut Client, options: &Options) -> Result<(), ToolExit> {
    let owners = options.principals("owner-principal")?;
    if owners.is_empty() {
        print_line("Calling describe token operation for current user.")
    } else {
        print_line(format_args!(
            "Calling describe token operation for owners: {}",
            listed(&owners)
        ))
    }
    let owners = owners.iter().map(|owner| {
        let (principal_type, principal_name) = parts(owner);
        DescribeDelegationTokenOwner {
            principal_type,
            principal_name,
        }
    });
    let request = DescribeDelegationTokenRequest {
        owners: Some(owners.collect()),
    };
    let answer = client.admin_checked(&request).await.map_err(refused)?;
    print_without_newline(&format!("Total number of tokens : {}", answer.tokens.len()));
    let rows = answer.tokens.into_iter().map(|token| {
        let renewers = token.renewers.iter();
        let renewers = renewers.map(|renewer| format!("{}:{}", renewer.principal_type, renewer.principal_name));
        Row {
            id: token.token_id.into(),
            hmac: token.hmac,
            owner: format!("{}:{}", token.principal_type, token.principal_name),
            requester: format!(
                "{}:{}",
                token.token_requester_principal_type, token.token_requester_principal_name
            ),
            renewers: renewers.collect(),
            times: [token.issue_timestamp, token.expiry_timestamp, token.max_timestamp],
        }
    });
    show(&rows.collect::<Vec<Row>>());
    Ok(())
}
