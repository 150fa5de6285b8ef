//! GSSAPI: the client authenticates with a Kerberos ticket.

use crate::auth::sasl::{Denied, Proven, Step, Users};
use ottla_base::kerberos::exchange::{Acceptor, ExchangeStep, TicketRefusal};
use ottla_base::system::may_take_long;
use tracing::info;

/// The server's side of a GSSAPI login. It holds the Kerberos context from the client's first message on, because the
/// exchange takes several.
#[derive(Default)]
pub struct Server(Option<Acceptor>);

impl Server {
    pub fn step(&mut self, users: &dyn Users, token: &[u8]) -> Result<Step, Denied> {
        let heard = may_take_long(|| {
            let acceptor = match self.0.take() {
                Some(begun) => begun,
                None => users.acceptor()?,
            };
            match self.0.insert(acceptor).step(token)? {
                ExchangeStep::Answer(answer) => Ok(Step::Ask(answer)),
                ExchangeStep::Principal(principal) => {
                    let proven = Proven {
                        user: users.name_of(&principal)?,
                        until: None,
                        by_token: false,
                    };
                    Ok(Step::Done(Vec::new(), proven))
                }
            }
        });
        heard.map_err(|refused| match refused {
            TicketRefusal::ForNow(reason) => Denied::ForNow(reason),
            TicketRefusal::ForGood(reason) => {
                info!("a login by Kerberos has failed: {reason}");
                Denied::Hidden("its ticket is not taken")
            }
        })
    }
}
