//! Adds and removes shards, and changes their URLs.

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Shard, ShardId, quote_name};

use crate::{Cluster, Connection, ShardUrl, fence};

/// A server that can be a shard.
struct Candidate {
    url: ShardUrl,
    connection: Connection,
    ignores_table_case: bool,
}

impl Cluster {
    /// Checks the server, and creates the database if it is missing. The first shard becomes the primary.
    pub async fn add_shard(&self, name: Option<&str>, url: &str) -> Result<Shard, SqlError> {
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if name.is_some_and(|name| !(1..=64).contains(&name.len()) || !name.bytes().all(is_allowed))
        {
            return Err(error("a shard's name has 1 to 64 letters, digits, '-', '_' or '.'"));
        }
        let catalog = self.store.refresh().await?;
        let id = ShardId(catalog.shards.keys().next_back().map_or(0, |last| last.0 + 1));
        let name = name.map_or_else(|| format!("shard{}", id.0), str::to_owned);
        if find(&catalog, &name).is_ok() {
            return Err(error(format!("a shard named {name} already exists")));
        }
        let mut options = String::new();
        if id != ShardId::PRIMARY {
            // Tables must get the same default collation on all shards.
            let mut primary = self.connect(ShardId::PRIMARY).await?;
            options = format!(
                "COLLATE {}",
                primary.query_row("SELECT @@collation_database").await?.text(0)
            );
        }
        let candidate = Candidate::open(url, Some(&options)).await?;
        self.store_shard(&catalog, id, name, url, candidate).await
    }

    /// For a new password, or a server that has taken over the shard's data.
    pub async fn set_url(&self, name: &str, url: &str) -> Result<Shard, SqlError> {
        let catalog = self.store.refresh().await?;
        let (id, old) = find(&catalog, name)?;
        if ShardUrl::parse(url)?.database != old.database {
            return Err(error(format!("the URL must name the shard's database, {}", old.database)));
        }
        let candidate = Candidate::open(url, None).await?;
        let shard = self.store_shard(&catalog, id, name.to_owned(), url, candidate).await?;
        self.secrets.delete(&old.secret).await.map(|()| shard)
    }

    /// Forgets a shard that holds no distributed table. Its database is left as it is.
    pub async fn remove_shard(&self, name: &str) -> Result<(), SqlError> {
        let secret = find(&*self.store.refresh().await?, name)?.1.secret.clone();
        let remove = |catalog: &mut Catalog| {
            let (id, _) = find(catalog, name)?;
            if id == ShardId::PRIMARY && catalog.shards.len() > 1 {
                return Err(error(format!("{name} is the primary shard; remove the others first")));
            }
            catalog.shards.remove(&id);
            if catalog.shards.is_empty() {
                catalog.tables.clear();
            }
            match catalog.tables.iter().find(|(_, table)| table.distribution.shards().contains(&id))
            {
                Some((table, _)) => Err(error(format!(
                    "{name} holds rows of {table}; move them with `synod sql shard --on`"
                ))),
                None => Ok(()),
            }
        };
        self.store.update(remove).await?;
        self.secrets.delete(&secret).await
    }

    async fn store_shard(
        &self,
        seen: &Catalog,
        id: ShardId,
        name: String,
        url: &str,
        mut candidate: Candidate,
    ) -> Result<Shard, SqlError> {
        candidate.check_compatible(seen)?;
        if !seen.shards.is_empty() && !seen.shards.contains_key(&id) {
            let expected = self.pool(seen, ShardId::PRIMARY)?.control(TIME_ZONE).await?;
            if candidate.connection.query(TIME_ZONE).await? != expected {
                let address = &candidate.url.address;
                return Err(error(format!(
                    "{address} needs the primary shard's time zone; set its default_time_zone"
                )));
            }
        }
        let secret = format!("{:032x}", fastrand::u128(..));
        let ShardUrl { address, database, .. } = candidate.url;
        // One server can have several addresses, but has one set of named locks.
        candidate.connection.execute(format!("DO GET_LOCK('{secret}', 0)")).await?;
        for (other_id, other) in &seen.shards {
            if *other_id != id && other.database == database {
                let sql = format!("SELECT 1 FROM DUAL WHERE IS_USED_LOCK('{secret}')");
                let found = self.pool(seen, *other_id)?.control(&sql).await;
                if found.map_or(other.address == address, |rows| !rows.is_empty()) {
                    return Err(error(format!(
                        "{address}/{database} is already the shard {}",
                        other.name
                    )));
                }
            }
        }
        let created =
            fence::create(&mut candidate.connection, &fence::tag(&database), seen.version).await;
        created.map_err(|cause| {
            error(format!("{address}: {cause}; grant its user ALL ON `\\_synod%`.*"))
        })?;
        self.secrets.put(&secret, url).await?;
        let shard = Shard { name, address, database, secret };
        let version = &candidate.connection.greeting().version;
        let insert = |catalog: &mut Catalog| {
            if catalog.shards != seen.shards {
                return Err(error("the shards were changed at the same time; try again"));
            }
            if id == ShardId::PRIMARY {
                catalog.server_version = version.clone();
                catalog.ignores_table_case = candidate.ignores_table_case;
            }
            catalog.shards.insert(id, shard.clone());
            Ok(())
        };
        self.store.update(insert).await?;
        Ok(shard)
    }
}

impl Candidate {
    /// A missing database is created if there are `create_options`.
    async fn open(url: &str, create_options: Option<&str>) -> Result<Self, SqlError> {
        let url = ShardUrl::parse(url)?;
        if ["", "_synod"].contains(&&*url.database) {
            return Err(error("the URL must end with your database: mysql://USER@HOST/DATABASE"));
        }
        let mut connection = match Connection::open(&url).await {
            Err(cause) if cause.code == code::UNKNOWN_DATABASE && create_options.is_some() => {
                let mut server =
                    Connection::open(&ShardUrl { database: String::new(), ..url.clone() }).await?;
                let (name, options) =
                    (quote_name(&url.database), create_options.unwrap_or_default());
                server.execute(format!("CREATE DATABASE {name} {options}")).await?;
                server
            }
            opened => opened?,
        };
        if let Err(cause) = connection.execute("XA RECOVER").await {
            return Err(error(format!(
                "{}: {cause}; grant its user XA_RECOVER_ADMIN",
                url.address
            )));
        }
        if let Err(cause) = connection.execute("/*!80030 SET xa_detach_on_prepare = 0 */").await {
            let advice = "grant its user SESSION_VARIABLES_ADMIN";
            return Err(error(format!("{}: {cause}; {advice}", url.address)));
        }
        let setting = connection.query_row("SELECT @@lower_case_table_names").await?;
        Ok(Candidate { url, connection, ignores_table_case: setting.number(0) != Some(0) })
    }

    fn check_compatible(&self, catalog: &Catalog) -> Result<(), SqlError> {
        let (address, version) = (&self.url.address, &self.connection.greeting().version);
        let is_mariadb = version.contains("MariaDB");
        let numbers = version
            .trim_start_matches("5.5.5-")
            .split(['.', '-'])
            .map_while(|n| n.parse::<u32>().ok());
        // Older versions can lose a prepared XA branch in a disconnect or a crash.
        let problem = if numbers.lt(if is_mariadb { [10, 5, 2] } else { [8, 0, 30] }) {
            "a shard needs at least MariaDB 10.5.2 or MySQL 8.0.30"
        } else if catalog.shards.is_empty() {
            return Ok(());
        } else if is_mariadb != catalog.is_mariadb() {
            "MariaDB and MySQL cannot be mixed"
        } else if self.ignores_table_case != catalog.ignores_table_case {
            "its lower_case_table_names differs from that of the other shards"
        } else {
            return Ok(());
        };
        Err(error(format!("{address} (version {version}) cannot be a shard: {problem}")))
    }
}

fn find<'a>(catalog: &'a Catalog, name: &str) -> Result<(ShardId, &'a Shard), SqlError> {
    let found = catalog.shards.iter().find(|(_, shard)| shard.name == name);
    let missing = || error(format!("no shard is named {name}; `synod sql status` lists them"));
    found.map(|(id, shard)| (*id, shard)).ok_or_else(missing)
}

fn error(message: impl std::fmt::Display) -> SqlError {
    SqlError::new(code::UNKNOWN, message)
}

/// With a time in January and one in July, because `SYSTEM` can stand for any zone.
const TIME_ZONE: &str = "SELECT @@time_zone, FROM_UNIXTIME(1768000000), FROM_UNIXTIME(1784000000)";
