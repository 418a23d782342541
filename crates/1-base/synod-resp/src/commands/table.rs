//! All commands. A row has flags, where the keys are, and the commands that share both, each as `name:arity`.

use super::Keys::{self, Counted, CountedPairs, Span, Stored, Streams};
use super::{
    ALL_PARTITIONS, BLOCKS, CONTAINER, GROWS, LOCAL, NO_SCRIPT, READ, SCRIPT, STORES, WRITE,
};

const NONE: Keys = Keys::None;
const ONE: Keys = Span(1, 1, 1);
const TWO: Keys = Span(1, 2, 1);
const ALL: Keys = Span(1, -1, 1);
const OF_SUBCOMMAND: Keys = Span(2, 2, 1);

const ADD: u16 = WRITE | GROWS;
const TAKE: u16 = READ | WRITE;
const WAIT: u16 = TAKE | BLOCKS;
const SESSION: u16 = LOCAL | NO_SCRIPT;

#[rustfmt::skip]
pub(super) const ROWS: &[(u16, Keys, &str)] = &[
    // Keys
    (READ, ONE, "type:2 ttl:2 pttl:2 expiretime:2 pexpiretime:2 dump:2 sort_ro:-2 synod.fence:-2"),
    (READ, ALL, "exists:-2 touch:-2"),
    (READ, OF_SUBCOMMAND, "object|encoding:3 object|refcount:3 object|idletime:3 object|freq:3 memory|usage:-3"),
    (WRITE, ALL, "del:-2 unlink:-2"),
    (WRITE, ONE, "expire:-3 pexpire:-3 expireat:-3 pexpireat:-3 persist:2 move:3"),
    (TAKE, TWO, "rename:3 renamenx:3"),
    (READ | ADD, TWO, "copy:-3"),
    (ADD, ONE, "restore:-4"),
    (READ | ADD, Stored(2), "sort:-2"),
    (READ | ALL_PARTITIONS, NONE, "keys:2 scan:-2 randomkey:1 dbsize:1"),
    (WRITE | ALL_PARTITIONS, NONE, "flushdb:-1 flushall:-1 swapdb:3"),
    // Strings, bitmaps, HyperLogLog
    (READ, ONE, "get:2 strlen:2 getrange:4 substr:4 getbit:3 bitcount:-2 bitpos:-3 bitfield_ro:-2 digest:2"),
    (READ, ALL, "mget:-2 pfcount:-2"),
    (READ, TWO, "lcs:-3"),
    (ADD, ONE, "setnx:3 setex:4 psetex:4 append:3 setrange:4 pfadd:-2"),
    (READ | ADD, ONE, "set:-3 getset:3 incr:2 decr:2 incrby:3 decrby:3 incrbyfloat:3 setbit:4 bitfield:-2"),
    (TAKE, ONE, "getdel:2 getex:-2 delifeq:3 delex:-2"),
    (ADD, Span(1, -1, 2), "mset:-3 msetnx:-3"),
    (ADD, CountedPairs, "msetex:-4"),
    (ADD | STORES, Span(2, -1, 1), "bitop:-4"),
    (ADD | STORES, ALL, "pfmerge:-2"),
    // Hashes
    (READ, ONE, "hget:3 hmget:-3 hgetall:2 hkeys:2 hvals:2 hlen:2 hstrlen:3 hexists:3 hrandfield:-2 hscan:-3"),
    (READ, ONE, "httl:-5 hpttl:-5 hexpiretime:-5 hpexpiretime:-5"),
    (ADD, ONE, "hset:-4 hmset:-4 hsetnx:4 hsetex:-6"),
    (TAKE, ONE, "hgetex:-5 hgetdel:-5"),
    (READ | ADD, ONE, "hincrby:4 hincrbyfloat:4"),
    (WRITE, ONE, "hdel:-3 hexpire:-6 hpexpire:-6 hexpireat:-6 hpexpireat:-6 hpersist:-5"),
    // Lists
    (READ, ONE, "llen:2 lindex:3 lrange:4 lpos:-3"),
    (ADD, ONE, "lpush:-3 rpush:-3 lpushx:-3 rpushx:-3 linsert:5 lset:4"),
    (TAKE, ONE, "lpop:-2 rpop:-2 lrem:4 ltrim:4"),
    (TAKE, TWO, "lmove:5 rpoplpush:3"),
    (TAKE, Counted(1), "lmpop:-4"),
    (WAIT, Span(1, -2, 1), "blpop:-3 brpop:-3"),
    (WAIT, TWO, "blmove:6 brpoplpush:4"),
    (WAIT, Counted(2), "blmpop:-5"),
    // Sets
    (READ, ONE, "scard:2 sismember:3 smismember:-3 smembers:2 srandmember:-2 sscan:-3"),
    (READ, ALL, "sinter:-2 sunion:-2 sdiff:-2"),
    (READ, Counted(1), "sintercard:-3"),
    (ADD, ONE, "sadd:-3"),
    (TAKE, ONE, "srem:-3 spop:-2"),
    (TAKE, TWO, "smove:4"),
    (ADD | STORES, ALL, "sinterstore:-3 sunionstore:-3 sdiffstore:-3"),
    // Sorted sets, geospatial indexes
    (READ, ONE, "zcard:2 zscore:3 zmscore:-3 zrank:-3 zrevrank:-3 zcount:4 zlexcount:4 zrandmember:-2 zscan:-3"),
    (READ, ONE, "zrange:-4 zrevrange:-4 zrangebyscore:-4 zrevrangebyscore:-4 zrangebylex:-4 zrevrangebylex:-4"),
    (READ, Counted(1), "zunion:-3 zinter:-3 zdiff:-3 zintercard:-3"),
    (READ | ADD, ONE, "zadd:-4 zincrby:4 geoadd:-5"),
    (TAKE, ONE, "zrem:-3 zpopmin:-2 zpopmax:-2 zremrangebyrank:4 zremrangebyscore:4 zremrangebylex:4"),
    (TAKE, Counted(1), "zmpop:-4"),
    (WAIT, Span(1, -2, 1), "bzpopmin:-3 bzpopmax:-3"),
    (WAIT, Counted(2), "bzmpop:-5"),
    (ADD | STORES, Counted(2), "zunionstore:-4 zinterstore:-4 zdiffstore:-4"),
    (ADD | STORES, TWO, "zrangestore:-5 geosearchstore:-8"),
    (READ, ONE, "geopos:-2 geodist:-4 geohash:-2 geosearch:-7 georadius_ro:-6 georadiusbymember_ro:-5"),
    (READ | ADD, Stored(6), "georadius:-6"),
    (READ | ADD, Stored(5), "georadiusbymember:-5"),
    // Streams
    (READ, ONE, "xlen:2 xrange:-4 xrevrange:-4 xpending:-3"),
    (READ, OF_SUBCOMMAND, "xinfo|stream:-3 xinfo|groups:3 xinfo|consumers:4"),
    (ADD, ONE, "xadd:-5 xsetid:-3"),
    (TAKE, ONE, "xdel:-3 xtrim:-4 xack:-4 xclaim:-6 xautoclaim:-6 xdelex:-5 xackdel:-6 xnack:-7"),
    (ADD, OF_SUBCOMMAND, "xgroup|create:-5 xgroup|createconsumer:5"),
    (WRITE, OF_SUBCOMMAND, "xgroup|setid:-5 xgroup|destroy:4 xgroup|delconsumer:5"),
    (READ | BLOCKS, Streams(1), "xread:-4"),
    (WAIT, Streams(4), "xreadgroup:-7"),
    // Scripts
    (SCRIPT | NO_SCRIPT, Counted(2), "eval:-3 evalsha:-3 eval_ro:-3 evalsha_ro:-3 fcall:-3 fcall_ro:-3"),
    (ALL_PARTITIONS | NO_SCRIPT, NONE, "script|load:3 script|exists:-3"),
    (WRITE | ALL_PARTITIONS | NO_SCRIPT, NONE, "script|flush:-2 function|flush:-2 function|delete:3"),
    (ADD | ALL_PARTITIONS | NO_SCRIPT, NONE, "function|load:-3 function|restore:-3"),
    (NO_SCRIPT, NONE, "script|kill:2 function|kill:2 function|list:-2"),
    (NO_SCRIPT, NONE, "script|show:3 function|dump:2 function|stats:2"),
    // Pub/sub
    (0, NONE, "publish:3 pubsub|channels:-2 pubsub|numsub:-2 pubsub|numpat:2"),
    (0, NONE, "pubsub|shardchannels:-2 pubsub|shardnumsub:-2"),
    (0, ONE, "spublish:3"),
    (SESSION, NONE, "subscribe:-2 psubscribe:-2 unsubscribe:-1 punsubscribe:-1"),
    (SESSION, ALL, "ssubscribe:-2 sunsubscribe:-1"),
    // The connection and the server. A partition answers those of the first row, too: for scripts.
    (LOCAL, NONE, "ping:-1 echo:2 select:2 info:-1 wait:3 waitaof:4"),
    (0, NONE, "time:1"),
    (SESSION, NONE, "hello:-1 auth:-2 quit:-1 reset:1 role:1 lastsave:1 monitor:1"),
    (SESSION, NONE, "save:1 bgsave:-1 sync:1 replconf:-1"),
    (SESSION, NONE, "multi:1 exec:1 discard:1 unwatch:1"),
    (SESSION | READ, ALL, "watch:-2"),
    (SESSION, NONE, "client|id:2 client|getname:2 client|setname:3 client|setinfo:4 client|list:-2 client|info:2"),
    (SESSION, NONE, "client|kill:-3 client|unblock:-3 client|reply:3 client|no-evict:3"),
    (SESSION, NONE, "client|no-touch:3 client|capa:-3"),
    (SESSION, NONE, "commandlog|get:4 commandlog|len:3 commandlog|reset:3 commandlog|help:2"),
    (SESSION, NONE, "client|tracking:-3 client|caching:3 client|getredir:2 client|trackinginfo:2 acl|cat:-2"),
    (SESSION, NONE, "slowlog|get:-2 slowlog|len:2 slowlog|reset:2 slowlog|help:2 latency|help:2"),
    (SESSION, NONE, "memory|stats:2 memory|doctor:2 memory|malloc-stats:2 module|list:2 module|help:2"),
    (SESSION, NONE, "latency|latest:2 latency|history:3 latency|reset:-2 latency|doctor:2 latency|histogram:-2"),
    (SESSION, NONE, "sentinel|get-master-addr-by-name:3 sentinel|master:3 sentinel|masters:2 sentinel|myid:2"),
    (SESSION, NONE, "sentinel|replicas:3 sentinel|slaves:3 sentinel|sentinels:3 sentinel|ckquorum:3"),
    (SESSION, NONE, "sentinel|help:2"),
    (SESSION, NONE, "config|get:-3 config|set:-4 config|resetstat:2"),
    (SESSION, NONE, "command|count:2 command|info:-2 command|docs:-2 command|list:-2 command|getkeys:-3"),
    (SESSION, NONE, "cluster|slots:2 cluster|shards:2 cluster|nodes:2 cluster|info:2 cluster|myid:2"),
    (SESSION, NONE, "cluster|keyslot:3 readonly:1 readwrite:1 asking:1"),
    (SESSION, NONE, "acl|whoami:2 acl|users:2 acl|list:2 acl|getuser:3 acl|setuser:-3 acl|deluser:-3"),
    (SESSION, NONE, "acl|log:-2 acl|dryrun:-4 acl|genpass:-2 acl|load:2 acl|save:2"),
    (SESSION, NONE, "client|pause:-3 client|unpause:2"),
    (SESSION | CONTAINER, NONE, "acl:-2 client:-2 cluster:-2 command:-1 config:-2 function:-2 memory:-2"),
    (SESSION | CONTAINER, NONE, "object:-2 pubsub:-2 script:-2 xgroup:-2 xinfo:-2"),
    (SESSION | CONTAINER, NONE, "commandlog:-2 latency:-2 module:-2 sentinel:-2 slowlog:-2"),
    (SESSION, NONE, "acl|help:2 client|help:2 cluster|help:2 command|help:2 config|help:2 function|help:2"),
    (SESSION, NONE, "memory|help:2 object|help:2 pubsub|help:2 script|help:2 xgroup|help:2 xinfo|help:2"),
    // Consistency across sites
    (SESSION, NONE, "synod.sync:3 synod.seen:1 synod.await:3"),
    // Moving from another server, and back. The commands within `SYNOD.APPLY` have their own flags.
    (NO_SCRIPT, NONE, "synod.apply:7"),
    (SESSION | CONTAINER, NONE, "synod.move:-2"),
    (SESSION, NONE, "synod.move|begin:-3 synod.move|copied:3 synod.move|restart:3 synod.move|finish:3"),
    (SESSION, NONE, "synod.move|abandon:2 synod.move|freeze:2 synod.move|unfreeze:2 synod.move|changes:3"),
    (SESSION, NONE, "synod.move|status:2 synod.move|help:2"),
    // The objects of Synod's SDK
    (SESSION | BLOCKS, NONE, "synod.lock:-3"),
    (SESSION, NONE, "synod.renew:3 synod.unlock:3 synod.id:-1 synod.counter:2 synod.add:-3 synod.replace:4"),
    (SESSION, NONE, "synod.submit:-3 synod.take:3 synod.done:4 synod.fail:-5 synod.queue:2"),
];
