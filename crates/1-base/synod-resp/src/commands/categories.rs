//! The ACL categories of the commands. For those that Redis 7.0 has, a test compares them with a real server.

use std::collections::BTreeMap;

/// Every command that is not `fast` is `slow`.
#[rustfmt::skip]
pub(super) const CATEGORIES: [(&str, &str); 21] = [
    ("keyspace", "
        copy dbsize del dump exists expire expireat expiretime flushall flushdb keys move
        object|encoding object|freq object|help object|idletime object|refcount persist pexpire
        pexpireat pexpiretime pttl randomkey rename renamenx restore scan swapdb touch ttl type
        unlink"),
    ("read", "
        bitcount bitfield_ro bitpos dbsize digest dump exists expiretime geodist geohash geopos
        georadius_ro georadiusbymember_ro geosearch get getbit getrange hexists hexpiretime hget
        hgetall hkeys hlen hmget hpexpiretime hpttl hrandfield hscan hstrlen httl hvals keys lcs
        lindex llen lpos lrange memory|usage mget object|encoding object|freq object|idletime
        object|refcount pexpiretime pfcount pttl randomkey scan scard sdiff sinter sintercard
        sismember smembers smismember sort_ro srandmember sscan strlen substr sunion
        synod.counter synod.fence synod.queue touch ttl type xinfo|consumers xinfo|groups
        xinfo|stream xlen xpending xrange xread xrevrange zcard zcount zdiff zinter zintercard
        zlexcount zmscore zrandmember zrange zrangebylex zrangebyscore zrank zrevrange
        zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion"),
    ("write", "
        append bitfield bitop blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin copy
        decr decrby del delex delifeq expire expireat flushall flushdb function|delete
        function|flush function|load function|restore geoadd georadius georadiusbymember
        geosearchstore getdel getex getset hdel hexpire hexpireat hgetdel hgetex hincrby
        hincrbyfloat hmset hpersist hpexpire hpexpireat hset hsetex hsetnx incr incrby
        incrbyfloat linsert lmove lmpop lpop lpush lpushx lrem lset ltrim move mset msetex
        msetnx persist pexpire pexpireat pfadd pfmerge psetex rename renamenx restore rpop
        rpoplpush rpush rpushx sadd sdiffstore set setbit setex setnx setrange sinterstore smove
        sort spop srem sunionstore swapdb synod.add synod.apply synod.done synod.fail synod.id
        synod.lock synod.move|abandon synod.move|begin synod.move|copied synod.move|finish
        synod.move|freeze synod.move|restart synod.move|unfreeze synod.renew synod.replace
        synod.submit synod.take synod.unlock unlink xack xackdel xadd xautoclaim xclaim xdel
        xdelex xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy
        xgroup|setid xnack xreadgroup xsetid xtrim zadd zdiffstore zincrby zinterstore zmpop
        zpopmax zpopmin zrangestore zrem zremrangebylex zremrangebyrank zremrangebyscore
        zunionstore"),
    ("set", "
        sadd scard sdiff sdiffstore sinter sintercard sinterstore sismember smembers smismember
        smove sort sort_ro spop srandmember srem sscan sunion sunionstore"),
    ("sortedset", "
        bzmpop bzpopmax bzpopmin sort sort_ro zadd zcard zcount zdiff zdiffstore zincrby zinter
        zintercard zinterstore zlexcount zmpop zmscore zpopmax zpopmin zrandmember zrange
        zrangebylex zrangebyscore zrangestore zrank zrem zremrangebylex zremrangebyrank
        zremrangebyscore zrevrange zrevrangebylex zrevrangebyscore zrevrank zscan zscore zunion
        zunionstore"),
    ("list", "
        blmove blmpop blpop brpop brpoplpush lindex linsert llen lmove lmpop lpop lpos lpush
        lpushx lrange lrem lset ltrim rpop rpoplpush rpush rpushx sort sort_ro"),
    ("hash", "
        hdel hexists hexpire hexpireat hexpiretime hget hgetall hgetdel hgetex hincrby
        hincrbyfloat hkeys hlen hmget hmset hpersist hpexpire hpexpireat hpexpiretime hpttl
        hrandfield hscan hset hsetex hsetnx hstrlen httl hvals"),
    ("string", "
        append decr decrby delex delifeq digest get getdel getex getrange getset incr incrby
        incrbyfloat lcs mget mset msetex msetnx psetex set setex setnx setrange strlen substr"),
    ("bitmap", "
        bitcount bitfield bitfield_ro bitop bitpos getbit setbit"),
    ("hyperloglog", "
        pfadd pfcount pfmerge"),
    ("geo", "
        geoadd geodist geohash geopos georadius georadius_ro georadiusbymember
        georadiusbymember_ro geosearch geosearchstore"),
    ("stream", "
        xack xackdel xadd xautoclaim xclaim xdel xdelex xgroup|create xgroup|createconsumer
        xgroup|delconsumer xgroup|destroy xgroup|help xgroup|setid xinfo|consumers xinfo|groups
        xinfo|help xinfo|stream xlen xnack xpending xrange xread xreadgroup xrevrange xsetid
        xtrim"),
    ("pubsub", "
        psubscribe publish pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels
        pubsub|shardnumsub punsubscribe spublish ssubscribe subscribe sunsubscribe unsubscribe"),
    ("admin", "
        acl|deluser acl|dryrun acl|getuser acl|list acl|load acl|log acl|save acl|setuser
        acl|users bgsave client|kill client|list client|no-evict client|pause client|unblock
        client|unpause commandlog|get commandlog|len commandlog|reset config|get
        config|resetstat config|set lastsave latency|doctor latency|histogram latency|history
        latency|latest latency|reset module|list monitor replconf role save slowlog|get
        slowlog|len slowlog|reset sync synod.apply synod.move|abandon synod.move|begin
        synod.move|changes synod.move|copied synod.move|finish synod.move|freeze
        synod.move|restart synod.move|status synod.move|unfreeze"),
    ("fast", "
        append asking auth bitfield_ro bzpopmax bzpopmin dbsize decr decrby delex delifeq digest
        discard echo exists expire expireat expiretime get getbit getdel getex getset hdel hello
        hexists hexpire hexpireat hexpiretime hget hgetdel hgetex hincrby hincrbyfloat hlen
        hmget hmset hpersist hpexpire hpexpireat hpexpiretime hpttl hset hsetex hsetnx hstrlen
        httl incr incrby incrbyfloat lastsave llen lpop lpush lpushx mget move multi persist
        pexpire pexpireat pexpiretime pfadd ping pttl publish quit readonly readwrite renamenx
        reset role rpop rpush rpushx sadd scard select setnx sismember smismember smove spop
        spublish srem strlen swapdb time touch ttl type unlink unwatch watch xack xackdel xadd
        xautoclaim xclaim xdel xdelex xlen xnack xsetid zadd zcard zcount zincrby zlexcount
        zmscore zpopmax zpopmin zrank zrem zrevrank zscore"),
    ("slow", ""),
    ("blocking", "
        blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax bzpopmin synod.lock wait waitaof
        xread xreadgroup"),
    ("dangerous", "
        acl|deluser acl|dryrun acl|getuser acl|list acl|load acl|log acl|save acl|setuser
        acl|users bgsave client|kill client|list client|no-evict client|pause client|unblock
        client|unpause commandlog|get commandlog|len commandlog|reset config|get
        config|resetstat config|set flushall flushdb info keys lastsave latency|doctor
        latency|histogram latency|history latency|latest latency|reset module|list monitor
        replconf restore role save slowlog|get slowlog|len slowlog|reset sort sort_ro swapdb
        sync synod.apply synod.move|abandon synod.move|begin synod.move|changes
        synod.move|copied synod.move|finish synod.move|freeze synod.move|restart
        synod.move|status synod.move|unfreeze"),
    ("connection", "
        asking auth client|caching client|capa client|getname client|getredir client|help
        client|id client|info client|kill client|list client|no-evict client|no-touch
        client|pause client|reply client|setinfo client|setname client|tracking
        client|trackinginfo client|unblock client|unpause command command|count command|docs
        command|getkeys command|help command|info command|list echo hello ping quit readonly
        readwrite reset select sentinel|ckquorum sentinel|get-master-addr-by-name sentinel|help
        sentinel|master sentinel|masters sentinel|myid sentinel|replicas sentinel|sentinels
        sentinel|slaves synod.await synod.seen synod.sync wait waitaof"),
    ("transaction", "
        discard exec multi unwatch watch"),
    ("scripting", "
        eval eval_ro evalsha evalsha_ro fcall fcall_ro function|delete function|dump
        function|flush function|help function|kill function|list function|load function|restore
        function|stats script|exists script|flush script|help script|kill script|load
        script|show"),
];

/// Commands of Redis that Synod lacks. Rules may name them, so that existing ACL scripts work.
pub(super) const UNSUPPORTED: &str = "
    bgrewriteaof client|import-source clusterscan cluster|addslots cluster|addslotsrange
    cluster|bumpepoch cluster|cancelslotmigrations cluster|count-failure-reports
    cluster|countkeysinslot cluster|delslots cluster|delslotsrange cluster|failover
    cluster|flushslot cluster|flushslots cluster|forget cluster|getkeysinslot
    cluster|getslotmigrations cluster|links cluster|meet cluster|migrateslots cluster|myshardid
    cluster|replicas cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch
    cluster|setslot cluster|slaves cluster|slot-stats cluster|syncslots command|getkeysandflags
    config|rewrite debug failover increx latency|graph lolwut memory|purge migrate module|load
    module|loadex module|unload pfdebug pfselftest psync replicaof restore-asking script|debug
    shutdown slaveof xcfgset xidmprecord";

pub(super) fn bit(category: &[u8]) -> Option<u32> {
    CATEGORIES.iter().position(|own| own.0.as_bytes() == category).map(|index| 1 << index)
}

pub(super) fn by_command() -> BTreeMap<&'static str, u32> {
    let mut bits = BTreeMap::new();
    for (index, (_, names)) in CATEGORIES.iter().enumerate() {
        names.split_whitespace().for_each(|name| *bits.entry(name).or_default() |= 1 << index);
    }
    bits
}
