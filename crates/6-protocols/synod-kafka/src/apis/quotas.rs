//! Describes and changes client quotas. Kinds of quota that Synod does not enforce are refused.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::FormatVersion;
use synod_kafka_wire::messages::*;
use synod_kafka_wire::{ErrorCode, KafkaError};
use synod_tables::ConfigEdit;

use super::acls::check_count;
use super::code_and_message;
use super::topics::{from_catalog_error, unavailable};
use crate::host::Access;
use crate::quotas::{Component, Direction, Entity, Quotas};
use crate::session::Session;

/// By stored key. `None` removes a rate.
type Changes = BTreeMap<String, Option<u64>>;

impl Session<'_> {
    pub async fn describe_quotas(
        &self,
        request: DescribeClientQuotasRequest,
    ) -> DescribeClientQuotasResponse {
        let describe = async {
            self.check_cluster(Access::DescribeConfigs)?;
            describe(&self.broker.topics.latest().await.ok_or_else(unavailable)?.quotas, &request)
        };
        let result = describe.await;
        let (error, error_message) = code_and_message(&result);
        let entries = result.unwrap_or_default();
        DescribeClientQuotasResponse { error, error_message, entries, ..Default::default() }
    }

    pub async fn alter_quotas(
        &self,
        request: AlterClientQuotasRequest,
    ) -> AlterClientQuotasResponse {
        let (mut all, mut entities) = (Changes::new(), BTreeSet::new());
        let checked = Vec::from_iter(request.entries.iter().map(|asked| {
            self.check_cluster(Access::AlterConfigs)?;
            check_count(request.entries.len())?;
            let entity = to_entity(&asked.entity)?;
            require(entities.insert(entity.clone()), "the entity is changed twice")?;
            validate(&entity, &asked.changes).map(|changes| all.extend(changes))
        }));
        let stored = match request.validate_only || all.is_empty() {
            true => Ok(()),
            false => self.store_quotas(&all).await,
        };
        let entries = request.entries.into_iter().zip(checked).map(|(asked, checked)| {
            let (error, error_message) = code_and_message(&checked.and(stored.clone()));
            AlteredQuotas { error, error_message, entity: asked.entity }
        });
        AlterClientQuotasResponse { entries: entries.collect(), ..Default::default() }
    }

    async fn store_quotas(&self, changes: &Changes) -> Result<(), KafkaError> {
        if changes.values().any(Option::is_some)
            && !self.broker.router.has_format(FormatVersion::V4).await
        {
            let why = "a member is unreachable, or runs a version of Synod without client quotas";
            return Err(ErrorCode::POLICY_VIOLATION.because(why));
        }
        let change = |ConfigEdit { configs, .. }: ConfigEdit<'_>| {
            let mut stored = configs.get(Quotas::RECORD).cloned().unwrap_or_default();
            for (key, rate) in changes {
                match rate {
                    Some(rate) => stored.insert(key.clone(), rate.to_string()),
                    None => stored.remove(key),
                };
            }
            let bytes: usize = stored.iter().map(|(key, rate)| key.len() + rate.len()).sum();
            if bytes > MAX_STORED_BYTES {
                let why = format!("all quotas together would exceed {MAX_STORED_BYTES} bytes");
                return Err(ErrorCode::POLICY_VIOLATION.because(why));
            }
            match stored.is_empty() {
                true => configs.remove(Quotas::RECORD),
                false => configs.insert(Quotas::RECORD.into(), stored),
            };
            Ok(())
        };
        let changed = self.broker.router.edit_configs(&change).await;
        self.broker.topics.latest().await;
        changed.map_err(from_catalog_error)?
    }
}

fn describe(
    quotas: &Quotas,
    request: &DescribeClientQuotasRequest,
) -> Result<Vec<DescribedQuotas>, KafkaError> {
    let (filters, mut types) = (&request.components, BTreeSet::new());
    for QuotaFilter { entity_type, match_type, name } in filters {
        require(TYPES.contains(&&**entity_type) || entity_type == "ip", "unknown entity type")?;
        require(types.insert(entity_type), "an entity type is given twice")?;
        let is_valid = matches!((*match_type, name), (EXACT, Some(_)) | (DEFAULT | ANY, None));
        require(is_valid, "the match type does not fit the name")?;
    }
    let mut entries: Vec<DescribedQuotas> = Vec::new();
    for ((entity, direction), rate) in &quotas.0 {
        let (entity, value_bits) = (from_entity(entity), (*rate as f64).to_bits() as i64);
        let passes = |filter: &QuotaFilter| {
            let own = entity.iter().find(|own| own.entity_type == filter.entity_type);
            own.is_some_and(|own| filter.match_type == ANY || own.name == filter.name)
        };
        if filters.iter().all(passes) && !(request.is_strict && entity.len() > filters.len()) {
            let value = QuotaValue { key: direction.key().into(), value_bits };
            match entries.last_mut().filter(|last| last.entity == entity) {
                Some(last) => last.values.push(value),
                None => entries.push(DescribedQuotas { entity, values: vec![value] }),
            }
        }
    }
    Ok(entries)
}

fn to_entity(components: &[QuotaComponent]) -> Result<Entity, KafkaError> {
    let mut entity = [Component::Absent, Component::Absent];
    require(!components.is_empty(), "the entity is empty")?;
    for QuotaComponent { entity_type, name } in components {
        let why = "Synod has quotas only for users and client IDs";
        let index = TYPES.iter().position(|own| own == entity_type);
        let own = &mut entity[index.ok_or(ErrorCode::INVALID_REQUEST.because(why))?];
        require(*own == Component::Absent, "an entity type is given twice")?;
        require(name.as_deref() != Some(""), "an entity's name is empty")?;
        *own = name.as_deref().map_or(Component::Default, |name| Component::Named(name.into()));
    }
    Ok(entity)
}

fn from_entity(entity: &Entity) -> Vec<QuotaComponent> {
    let components = TYPES.into_iter().zip(entity).filter_map(|(entity_type, own)| {
        let name = match own {
            Component::Named(name) => Some(name.to_string()),
            Component::Default => None,
            Component::Absent => return None,
        };
        Some(QuotaComponent { entity_type: entity_type.into(), name })
    });
    components.collect()
}

fn validate(entity: &Entity, asked: &[QuotaChange]) -> Result<Changes, KafkaError> {
    let mut changes = Changes::new();
    for QuotaChange { key, value_bits, remove } in asked {
        let Some(direction) = Direction::from_key(key) else {
            // Tools that reconcile quotas remove all kinds that they do not set.
            require(*remove, "Synod enforces only producer_byte_rate and consumer_byte_rate")?;
            continue;
        };
        let rate = f64::from_bits(*value_bits as u64);
        let is_valid = (1.0..=i64::MAX as f64).contains(&rate) && rate.fract() == 0.0;
        require(*remove || is_valid, "a byte rate must be a positive whole number")?;
        let old = changes.insert(Quotas::key(entity, direction), (!remove).then_some(rate as u64));
        require(old.is_none(), "a quota is changed twice")?;
    }
    Ok(changes)
}

fn require(holds: bool, why: &str) -> Result<(), KafkaError> {
    ErrorCode::INVALID_REQUEST.unless(holds).map_err(|code| code.because(why))
}

/// In the order of an [`Entity`].
const TYPES: [&str; 2] = ["user", "client-id"];
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;
/// They are one record of the catalog. This is enough for about 10,000.
const MAX_STORED_BYTES: usize = 512 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filters_select_by_name_default_and_strictness() {
        let entities = ["=u/=c", "=u/", "default/", "/=c"].into_iter().zip(1..);
        let stored = entities.map(|(own, n)| (format!("consumer_byte_rate/{own}"), n.to_string()));
        let quotas = Quotas::decode(&stored.collect());
        for (entity_type, match_type, name, is_strict, expected) in [
            ("user", EXACT, Some("u"), false, &[1.0, 2.0][..]),
            ("user", EXACT, Some("u"), true, &[2.0]),
            ("user", DEFAULT, None, false, &[3.0]),
            ("user", ANY, None, true, &[2.0, 3.0]),
            ("client-id", ANY, None, false, &[1.0, 4.0]),
            ("ip", ANY, None, false, &[]),
        ] {
            let (entity_type, name) = (entity_type.into(), name.map(String::from));
            let components = vec![QuotaFilter { entity_type, match_type, name }];
            let found = describe(&quotas, &DescribeClientQuotasRequest { components, is_strict });
            let rate = |own: &DescribedQuotas| f64::from_bits(own.values[0].value_bits as u64);
            assert_eq!(Vec::from_iter(found.unwrap().iter().map(rate)), expected);
        }
    }

    #[test]
    fn a_quota_that_would_not_be_enforced_is_refused() {
        let accepts = |key: &str, rate: f64| {
            let value_bits = rate.to_bits() as i64;
            let change = QuotaChange { key: key.into(), value_bits, remove: false };
            validate(&[Component::Default, Component::Absent], &[change]).is_ok()
        };
        assert!(accepts("producer_byte_rate", 1.0) && !accepts("request_percentage", 1.0));
        for rate in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
            assert!(!accepts("producer_byte_rate", rate), "{rate}");
        }
    }
}
