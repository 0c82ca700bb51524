//! Ties the standbys' confirmation to the server that took the commit, and waits out a commit that hangs.

use std::ops::DerefMut;

use sqlx::{
    Connection as _,
    postgres::{PgConnection, PgRow},
};
use tokio::time::Instant;

use super::{
    Server,
    primary::Backend,
    probe::Probe,
    standby::{Origin, Sharing, Unconfirmed},
};
use crate::connection::Failure;

impl Server {
    /// The origin of a row that has the columns [`BACKEND`](crate::sql::BACKEND) and
    /// [`STANDBYS`](crate::sql::STANDBYS).
    pub(crate) fn origin_of(&self, row: &PgRow) -> Result<Origin, sqlx::Error> {
        self.standby.note(row);
        Ok(self.standby.origin(Backend::of(row)?.started))
    }

    /// Confirms that the synchronous standbys have everything that was visible on the `origin`.
    pub(crate) async fn confirm(
        &self,
        connection: &mut PgConnection,
        origin: Origin,
        sharing: Sharing,
        deadline: Instant,
    ) -> Result<(), Failure> {
        let confirmed = self.standby.confirm(connection, origin, sharing, self.is_direct(), deadline).await;
        self.standby.set_confirming(confirmed.is_ok());
        // Connections to a pooler outlive a server, so nothing else may reveal the new primary.
        if let Err(Unconfirmed::OtherServer { started }) = confirmed {
            self.note_primary(started);
        }
        Ok(confirmed?)
    }

    /// Keeps a connection whose commit may wait for a standby, and so its slot in the pool. Closing the
    /// connection would not end its backend, and each replacement would add another backend.
    pub(crate) async fn wait_out_standby(
        &self,
        held: &mut (impl DerefMut<Target = PgConnection> + Send),
        started: i64,
    ) {
        self.standby.set_confirming(false);
        let over = async {
            loop {
                if let Probe::Primary(state) = self.probe_after(self.reply_timeout()).await
                    && (state.started != started || !state.is_stalled)
                {
                    return;
                }
            }
        };
        tokio::select! {
            _ = held.ping() => {}
            () = over => {}
            () = self.pool.close_event() => {}
        }
    }
}
