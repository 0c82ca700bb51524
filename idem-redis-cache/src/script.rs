//! Redis scripts that compare before they write. Each is one atomic command on one [hint](crate::hint).

use std::ops::Range;

use redis::{ErrorKind, FromRedisValue, RedisResult, ServerErrorKind, ToRedisArgs};

use crate::{
    hint::layout::{ASK_AGAIN, OPERATION, STATE, TOKEN, VERSION},
    server::Connection,
};

pub(crate) struct Script {
    text: String,
    digest: String,
}

impl Script {
    fn new(text: String) -> Self {
        let digest = redis::Script::new(&text).get_hash().to_owned();
        Self { text, digest }
    }

    /// Runs the script on the hint of this name: by its digest, or by its text if Redis does not know the digest. The library
    /// would load the script first, and Redis could forget it before the call.
    pub(crate) async fn run<T: FromRedisValue + Send>(
        &self,
        connection: &mut Connection,
        name: &str,
        args: impl ToRedisArgs + Send + Sync,
    ) -> RedisResult<T> {
        let call = |command, script| {
            let mut call = redis::cmd(command);
            call.arg(script).arg(1).arg(name).arg(&args);
            call
        };
        match connection.query(&call("EVALSHA", &*self.digest)).await {
            Err(error) if error.kind() == ErrorKind::Server(ServerErrorKind::NoScript) => {
                connection.query(&call("EVAL", &self.text)).await
            }
            answer => answer,
        }
    }
}

/// The arguments of Lua's `string.sub` for a part of a hint. Lua counts from 1, and includes the end.
fn positions(part: Range<usize>) -> String {
    format!("{}, {}", part.start + 1, part.end)
}

/// Returns the hint, its time to live, and whether to ask the record again: one reader a second has to. A reader also has to if
/// more time is left than the hint ever had, because the clock of Redis was set back. `ARGV`: how long the record's confirmation
/// counts.
pub(crate) fn look() -> Script {
    let kind = positions(VERSION.start..STATE.end);
    let length = ASK_AGAIN.end;
    let again = ASK_AGAIN.start + 1;
    let offset = ASK_AGAIN.start;
    let digits = ASK_AGAIN.len();
    Script::new(format!(
        "
    local hint = redis.pcall('GET', KEYS[1])
    if type(hint) ~= 'string' then return false end
    local left = redis.call('PTTL', KEYS[1])
    local again = tonumber(string.sub(hint, {again}))
    if #hint ~= {length} or string.sub(hint, {kind}) ~= '1r' or not again then return {{ hint, left, 0 }} end
    if left > again and left <= again + ARGV[1] then return {{ hint, left, 0 }} end
    redis.call('SETRANGE', KEYS[1], {offset}, string.format('%0{digits}d', math.max(left - ARGV[1], 0)))
    return {{ hint, left, 1 }}"
    ))
}

/// Replaces the hint of an earlier owner of the same operation. A hint of the same owner can only be extended. Any other value
/// stays. `ARGV`: the hint, its time to live.
pub(crate) fn replace() -> Script {
    let state = positions(STATE);
    let operation = positions(OPERATION);
    let token = positions(TOKEN);
    Script::new(format!("
    local old = redis.pcall('GET', KEYS[1])
    if old then
        if type(old) ~= 'string' or string.sub(old, {operation}) ~= string.sub(ARGV[1], {operation}) then return 0 end
        local token = tonumber(string.sub(old, {token}), 16) - tonumber(string.sub(ARGV[1], {token}), 16)
        if token > 0 or token == 0 and string.sub(old, {state}) == 'e' then return 0 end
        if token == 0 and redis.call('PTTL', KEYS[1]) >= tonumber(ARGV[2]) then return 0 end
    end
    redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
    return 1"))
}

/// Extends the hint of this owner, and never shortens it. `ARGV`: the beginning of the hint, its time to live, how long the
/// record's confirmation counts.
pub(crate) fn extend() -> Script {
    let owner = positions(VERSION.start..TOKEN.end);
    let offset = ASK_AGAIN.start;
    let digits = ASK_AGAIN.len();
    Script::new(format!(
        "
    local hint = redis.pcall('GET', KEYS[1])
    if type(hint) ~= 'string' or string.sub(hint, {owner}) ~= ARGV[1] then return 0 end
    local left = math.max(redis.call('PTTL', KEYS[1]), tonumber(ARGV[2]))
    redis.call('PEXPIRE', KEYS[1], string.format('%d', left))
    redis.call('SETRANGE', KEYS[1], {offset}, string.format('%0{digits}d', math.max(left - ARGV[3], 0)))
    return 1"
    ))
}

/// Writes an end over nothing, or over the hint of this owner or an earlier owner of the same operation. Returns whether an owner
/// seemed to be running. `ARGV`: the end, its time to live; with zero, nothing stays.
pub(crate) fn forget() -> Script {
    let state = positions(STATE);
    let operation = positions(OPERATION);
    let token = positions(TOKEN);
    Script::new(format!("
    local old = redis.pcall('GET', KEYS[1])
    if old then
        if type(old) ~= 'string' or string.sub(old, {operation}) ~= string.sub(ARGV[1], {operation}) then return 0 end
        if tonumber(string.sub(old, {token}), 16) > tonumber(string.sub(ARGV[1], {token}), 16) then return 0 end
    end
    if ARGV[2] == '0' or redis.pcall('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]).err then
        redis.call('DEL', KEYS[1])
    end
    return old and string.sub(old, {state}) == 'r' and 1 or 0"))
}

/// Runs every command that the other scripts need, and leaves nothing.
pub(crate) fn probe() -> Script {
    let text = "
    redis.call('SET', KEYS[1], '0', 'PX', 1000)
    redis.call('GET', KEYS[1])
    redis.call('PTTL', KEYS[1])
    redis.call('SETRANGE', KEYS[1], 0, '1')
    redis.call('PEXPIRE', KEYS[1], 1000)
    return redis.call('DEL', KEYS[1])";
    Script::new(text.to_owned())
}

#[cfg(test)]
#[cfg(feature = "__test")]
mod tests;
