//! Resolves addresses to functions.

use std::collections::{BTreeMap, HashMap};

use super::sampler::Look;

/// A thread's stack and its sample count.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stack {
    pub thread: String,
    /// Addresses, that of the innermost function first.
    pub addresses: Vec<usize>,
    pub count: u64,
}

/// A source location.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Function {
    pub name: String,
    /// Empty where only the name is known.
    pub file: String,
    pub line: u32,
}

/// Merges identical stacks of threads with the same name.
pub fn gather(looks: &[Look]) -> Vec<Stack> {
    let mut names: HashMap<usize, String> = HashMap::new();
    let mut stacks: BTreeMap<(String, &[usize]), u64> = BTreeMap::new();
    for Look { thread, stack } in looks {
        let name = names.entry(*thread).or_insert_with(|| name_of(*thread));
        *stacks.entry((name.clone(), stack)).or_default() += 1;
    }
    let stack =
        |((thread, stack), count): ((String, &[usize]), u64)| Stack { thread, addresses: stack.to_vec(), count };
    stacks.into_iter().map(stack).collect()
}

fn name_of(thread: usize) -> String {
    let name = std::fs::read_to_string(format!("/proc/self/task/{thread}/comm"));
    name.map_or_else(|_| "a thread that ended".to_owned(), |name| name.trim_end().to_owned())
}

/// The functions at each address, innermost first; several if they were inlined.
#[derive(Debug, Default)]
pub struct Functions(HashMap<usize, Vec<Function>>);

impl Functions {
    /// Resolves the stacks' addresses.
    pub fn of(stacks: &[Stack]) -> Functions {
        let mut functions = Functions::default();
        for address in stacks.iter().flat_map(|stack| &stack.addresses) {
            functions.0.entry(*address).or_insert_with(|| look_up(*address));
        }
        // The cache holds tens of megabytes of symbols.
        backtrace::clear_symbol_cache();
        functions
    }

    /// The functions at an address; at least one.
    pub fn at(&self, address: usize) -> &[Function] {
        self.0.get(&address).map_or(&[], Vec::as_slice)
    }
}

fn look_up(address: usize) -> Vec<Function> {
    let mut found = Vec::new();
    backtrace::resolve(address as *mut _, |symbol| {
        if let Some(name) = symbol.name() {
            let file = symbol.filename().map(|file| file.display().to_string()).unwrap_or_default();
            let name = full_name(&format!("{name:#}"), &file);
            found.push(Function { name, file, line: symbol.lineno().unwrap_or_default() });
        }
    });
    if found.is_empty() {
        found.push(Function { name: format!("{address:#x}"), file: String::new(), line: 0 });
    }
    found
}

/// Release builds keep line tables and unqualified names, so the module is derived from the file. Generic arguments are
/// dropped to merge a function's instances.
fn full_name(name: &str, file: &str) -> String {
    let short = name.split('<').next().unwrap_or_default();
    if short.is_empty() || short.contains("::") {
        return name.to_owned();
    }
    let Some((library, path)) = file.strip_suffix(".rs").and_then(|file| file.rsplit_once("/src/")) else {
        return name.to_owned();
    };
    let library = library.rsplit('/').next().unwrap_or_default();
    // A dependency's directory name ends with its version.
    let is_version = |dash: &usize| library[dash + 1..].starts_with(|first: char| first.is_ascii_digit());
    let version = library.match_indices('-').map(|(at, _)| at).find(is_version);
    let library = &library[..version.unwrap_or(library.len())];
    let modules = path.split('/').filter(|part| !matches!(*part, "mod" | "lib" | "main"));
    [library].into_iter().chain(modules).chain([short]).collect::<Vec<_>>().join("::")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_same_stacks_are_counted_together() {
        let thread = rustix::thread::gettid().as_raw_nonzero().get() as usize;
        let look = |thread: usize, stack: &[usize]| Look { thread, stack: stack.to_vec() };
        let stacks = gather(&[look(thread, &[1, 2]), look(thread, &[1]), look(thread, &[1, 2]), look(0, &[1, 2])]);
        let counts: Vec<(usize, u64)> = stacks.iter().map(|stack| (stack.addresses.len(), stack.count)).collect();
        assert_eq!(stacks.iter().filter(|stack| stack.thread == "a thread that ended").count(), 1);
        assert!(counts.contains(&(2, 2)) && counts.contains(&(1, 1)) && counts.len() == 3, "{counts:?}");
    }

    #[test]
    fn names_are_complete() {
        let tokio = "/root/.cargo/registry/src/index-1/tokio-util-0.10.0-alpha.3/src/runtime/mod.rs";
        assert_eq!(full_name("run<a::B<C>>", tokio), "tokio-util::runtime::run");
        assert_eq!(full_name("poll_all", "broker/server/src/net/connection.rs"), "server::net::connection::poll_all");
        assert_eq!(full_name("{closure#0}", "/rustc/1/library/core/src/lib.rs"), "core::{closure#0}");
        assert_eq!(full_name("<a::B as c::D>::e", tokio), "<a::B as c::D>::e");
        assert_eq!(full_name("rocksdb::DB::Get", ""), "rocksdb::DB::Get");
        assert_eq!(full_name("malloc", "/build/src/jemalloc.c"), "malloc");
    }

    #[test]
    fn what_has_no_name_has_its_address() {
        assert_eq!(look_up(0x10)[0].name, "0x10");
    }
}
