//! A counter in a lease table, which clients increment by compare-and-set, and its invariants.

use std::collections::BTreeSet;

use millrace_leases::{
    Action, Command, Comparator, Condition, Consistency, Definition, Item, Outcome, Page, Refusal, Segment, Selection,
    Value, Write,
};

use crate::invariants::Violation;

pub const LINEARIZABLE: &str = "a lease table is linearizable";
const ATOMIC: &str = "a transaction on lease tables is atomic";

const TABLE: &str = "leases";
const KEY: &str = "key";
const COUNT: &str = "count";
/// Both items have the count. The second is deleted while the count is even.
const ALWAYS: &str = "always";
const ODD: &str = "odd";

/// A client's next request.
#[derive(Debug, Clone, Copy)]
pub enum Step {
    Create,
    /// With the highest count that was known when it began.
    Read(u64),
    Increment(u64),
}

/// What all clients have been told.
#[derive(Debug, Default)]
pub struct Counter {
    pub highest: u64,
    /// The counts that an acknowledged write has stored.
    pub won: BTreeSet<u64>,
}

fn key(name: &str) -> Item {
    Item::from([(KEY.to_owned(), Value::Text(name.to_owned()))])
}

fn write(name: &str, count: u64, condition: Condition) -> Write {
    let is_deleted = name == ODD && count.is_multiple_of(2);
    let mut item = key(name);
    item.extend((!is_deleted).then(|| (COUNT.to_owned(), Value::Text(count.to_string()))));
    Write { table: TABLE.to_owned(), item, condition, action: if is_deleted { Action::Delete } else { Action::Put } }
}

impl Step {
    pub fn command(self) -> Command {
        match self {
            Step::Create => Command::CreateTable {
                name: TABLE.to_owned(),
                definition: Definition { id: 1, key: KEY.to_owned(), ..Definition::default() },
            },
            Step::Read(_) => Command::Read {
                table: TABLE.to_owned(),
                selection: Selection::Scan(Segment { index: 0, total: 1 }),
                after: None,
                limit: usize::MAX,
                consistency: Consistency::Strong,
            },
            Step::Increment(from) => {
                let condition = match from {
                    0 => Condition::absent(COUNT.to_owned()),
                    _ => Condition::Compare(COUNT.to_owned(), Comparator::Equal, Value::Text(from.to_string())),
                };
                let writes = vec![write(ALWAYS, from + 1, condition), write(ODD, from + 1, Condition::ALWAYS)];
                Command::Write { writes, token: None }
            }
        }
    }
}

impl Counter {
    /// Checks a response, and returns the client's next step.
    pub fn check(&mut self, step: Step, result: Result<Outcome, Refusal>) -> Result<Step, Violation> {
        match (step, result) {
            (Step::Create, Ok(_) | Err(Refusal::TableExists(_)))
            | (Step::Increment(_), Err(Refusal::ConditionFailed(_))) => {}
            (Step::Read(known), Ok(Outcome::Page(page))) => {
                let count = count_of(&page)?;
                if count < known {
                    return Err(Violation::new(LINEARIZABLE, format!("read {count} after {known}")));
                }
                self.highest = self.highest.max(count);
                return Ok(Step::Increment(count));
            }
            (Step::Increment(from), Ok(_)) if self.won.insert(from + 1) => self.highest = self.highest.max(from + 1),
            (step, result) => return Err(Violation::new(LINEARIZABLE, format!("{step:?} returned {result:?}"))),
        }
        Ok(Step::Read(self.highest))
    }
}

fn count_of(page: &Page) -> Result<u64, Violation> {
    let count = |item: Item| item[COUNT].as_text().unwrap().parse::<u64>().unwrap();
    let counts: Vec<u64> = page.items.iter().map(|item| count(item.decode().unwrap())).collect();
    match counts[..] {
        [] => Ok(0),
        [count] if count.is_multiple_of(2) => Ok(count),
        [count, odd] if count == odd && !count.is_multiple_of(2) => Ok(count),
        _ => Err(Violation::new(ATOMIC, format!("the items have the counts {counts:?}"))),
    }
}
