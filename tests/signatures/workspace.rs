//! The modules of all crates of one version, and the item that a path names in each of them.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use syn::punctuated::Punctuated;
use syn::{Attribute, Expr, ExprLit, Ident, Item, ItemImpl, Lit, Meta, Token, Type, UseTree, Visibility};

/// The crate whose items are stable.
pub const PROGRAM: &str = "tidegate";

/// The features that a user of `PROGRAM` gets.
const FEATURES: [&str; 2] = ["jemalloc", "lua"];

/// The segments of a path.
pub type Segments = Vec<String>;

/// A function can have the name of a module.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Namespace {
    Types,
    Values,
}

/// What a path names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Target {
    Module(Segments),
    /// An index into `Workspace::definitions`.
    Defined(usize),
    /// The whole path of something outside the workspace.
    Foreign(Segments),
}

/// An item that is no module.
pub struct Definition {
    pub module: Segments,
    pub name: String,
    pub item: Item,
}

#[derive(Default)]
pub struct Workspace {
    pub definitions: Vec<Definition>,
    /// All `impl` blocks, with their modules.
    pub blocks: Vec<(Segments, ItemImpl)>,
    modules: BTreeMap<Segments, Module>,
}

#[derive(Default)]
struct Module {
    own: BTreeMap<(String, Namespace), Binding<Target>>,
    imports: Vec<(String, Binding<Segments>)>,
    globs: Vec<Binding<Segments>>,
}

struct Binding<T> {
    is_public: bool,
    to: T,
}

/// The lookups in progress, as module and name. Imports can refer to each other, and to their own name.
type Trail = Vec<(Segments, String, Namespace)>;

impl Workspace {
    pub fn add_crate(&mut self, name: &str, folder: &Path) {
        self.add_module(&[name.to_owned()], folder, parse(&folder.join("lib.rs")));
    }

    /// Adds a crate whose modules are all in `text`.
    pub fn add_text(&mut self, name: &str, text: &str) {
        self.add_module(&[name.to_owned()], Path::new(""), syn::parse_file(text).unwrap().items);
    }

    pub fn crates(&self) -> Vec<&str> {
        self.modules.keys().filter(|path| path.len() == 1).map(|path| path[0].as_str()).collect()
    }

    /// Returns what other crates can name in a module.
    pub fn exports(&self, module: &[String]) -> BTreeMap<(String, Namespace), Target> {
        let Some(contents) = self.modules.get(module) else { return BTreeMap::new() };
        let own = contents.own.iter().filter(|(_, binding)| binding.is_public);
        let mut exports = BTreeMap::from_iter(own.map(|(key, own)| (key.clone(), self.dealiased(own.to.clone()))));

        for (name, import) in contents.imports.iter().filter(|(_, import)| import.is_public) {
            for namespace in [Namespace::Types, Namespace::Values] {
                if let Some(target) = self.resolve(module, &import.to, namespace) {
                    exports.entry((name.clone(), namespace)).or_insert(target);
                }
            }
        }
        for glob in contents.globs.iter().filter(|glob| glob.is_public) {
            if let Some(Target::Module(source)) = self.resolve(module, &glob.to, Namespace::Types) {
                for (key, target) in self.exports(&source) {
                    exports.entry(key).or_insert(target);
                }
            }
        }
        exports
    }

    /// Returns what a path names in a module. `None` if a macro generates it, or if it is a member of an item.
    pub fn resolve(&self, module: &[String], path: &[String], namespace: Namespace) -> Option<Target> {
        self.follow(module, path, namespace, &mut Trail::new()).map(|target| self.dealiased(target))
    }

    /// Returns the type of the workspace for which an alias is only another name; otherwise `target`.
    fn dealiased(&self, target: Target) -> Target {
        if let Target::Defined(index) = target
            && let Definition { module, item: Item::Type(alias), .. } = &self.definitions[index]
            && let Type::Path(aliased) = &*alias.ty
            && passes_parameters_on(&alias.generics, &aliased.path)
            && let Some(found @ Target::Defined(_)) = self.resolve(module, &segments(&aliased.path), Namespace::Types)
        {
            return found;
        }
        target
    }

    fn follow(&self, module: &[String], path: &[String], namespace: Namespace, trail: &mut Trail) -> Option<Target> {
        let (name, before) = path.split_last()?;
        let parent = match before {
            [] => Target::Module(module.to_vec()),
            _ => self.follow(module, before, Namespace::Types, trail)?,
        };
        match (parent, name.as_str()) {
            (parent, "self") => (namespace == Namespace::Types).then_some(parent),
            (Target::Module(parent), "crate") => Some(Target::Module(parent[..1].to_vec())),
            (Target::Module(parent), "super") => Some(Target::Module(parent[..parent.len() - 1].to_vec())),
            (Target::Module(parent), _) => match self.look_up(&parent, name, namespace, trail) {
                None if !before.is_empty() => None,
                None if self.modules.contains_key(path) => Some(Target::Module(path.to_vec())),
                None => Some(Target::Foreign(path.to_vec())),
                found => found,
            },
            (Target::Foreign(parent), _) => Some(Target::Foreign([parent, vec![name.clone()]].concat())),
            (Target::Defined(_), _) => None,
        }
    }

    fn look_up(&self, module: &[String], name: &str, namespace: Namespace, trail: &mut Trail) -> Option<Target> {
        let contents = &self.modules[module];
        if let Some(own) = contents.own.get(&(name.to_owned(), namespace)) {
            return Some(own.to.clone());
        }
        let step = (module.to_vec(), name.to_owned(), namespace);
        if trail.contains(&step) {
            return None;
        }

        trail.push(step);
        let mut imports = contents.imports.iter().filter(|(imported, _)| imported == name);
        let imported = imports.find_map(|(_, import)| self.follow(module, &import.to, namespace, trail));
        let found = imported.or_else(|| {
            contents.globs.iter().find_map(|glob| match self.follow(module, &glob.to, Namespace::Types, trail)? {
                Target::Module(source) => self.look_up(&source, name, namespace, trail),
                Target::Defined(_) | Target::Foreign(_) => None,
            })
        });
        trail.pop();
        found
    }

    /// `folder` has the files of the module's children.
    fn add_module(&mut self, path: &[String], folder: &Path, items: Vec<Item>) {
        let mut module = Module::default();
        for item in items {
            match item {
                Item::Use(import) if is_compiled(&import.attrs) => {
                    module.add_imports(&import.tree, Vec::new(), is_public(&import.vis));
                }
                Item::Impl(block) if is_compiled(&block.attrs) => self.blocks.push((path.to_vec(), block)),
                Item::Mod(child) if is_compiled(&child.attrs) => {
                    let name = child.ident.to_string();
                    let child_path = [path, std::slice::from_ref(&name)].concat();
                    let place = folder.join(&name);
                    let items = child.content.map_or_else(|| parse_module(&place), |(_, items)| items);
                    self.add_module(&child_path, &place, items);

                    let binding = Binding { is_public: is_public(&child.vis), to: Target::Module(child_path) };
                    module.own.insert((name, Namespace::Types), binding);
                }
                item => {
                    if let Some((attributes, visibility, name, namespace)) = heading(&item)
                        && is_compiled(attributes)
                    {
                        let name = name.to_string();
                        let to = Target::Defined(self.definitions.len());
                        module.own.insert((name.clone(), namespace), Binding { is_public: is_public(visibility), to });
                        self.definitions.push(Definition { module: path.to_vec(), name, item });
                    }
                }
            }
        }
        self.modules.insert(path.to_vec(), module);
    }
}

impl Module {
    fn add_imports(&mut self, tree: &UseTree, mut to: Segments, is_public: bool) {
        match tree {
            UseTree::Path(step) => {
                to.push(step.ident.to_string());
                self.add_imports(&step.tree, to, is_public);
            }
            UseTree::Group(group) => {
                for tree in &group.items {
                    self.add_imports(tree, to.clone(), is_public);
                }
            }
            UseTree::Glob(_) => self.globs.push(Binding { is_public, to }),
            UseTree::Name(leaf) => {
                let name = if leaf.ident == "self" { to.last().unwrap().clone() } else { leaf.ident.to_string() };
                to.push(leaf.ident.to_string());
                self.imports.push((name, Binding { is_public, to }));
            }
            UseTree::Rename(leaf) => {
                to.push(leaf.ident.to_string());
                self.imports.push((leaf.rename.to_string(), Binding { is_public, to }));
            }
        }
    }
}

pub fn segments(path: &syn::Path) -> Segments {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

pub fn is_public(visibility: &Visibility) -> bool {
    matches!(visibility, Visibility::Public(_))
}

/// Whether an item with these attributes exists for a user of `PROGRAM`.
pub fn is_compiled(attributes: &[Attribute]) -> bool {
    let mut conditions = attributes.iter().filter(|attribute| attribute.path().is_ident("cfg"));
    conditions.all(|condition| holds(&condition.parse_args().unwrap()))
}

fn holds(condition: &Meta) -> bool {
    match condition {
        Meta::Path(name) => !name.is_ident("test"),
        Meta::NameValue(pair) => match &pair.value {
            Expr::Lit(ExprLit { lit: Lit::Str(name), .. }) if pair.path.is_ident("feature") => {
                FEATURES.contains(&name.value().as_str())
            }
            _ => true,
        },
        Meta::List(list) => {
            let parts = list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated).unwrap();
            match segments(&list.path)[0].as_str() {
                "all" => parts.iter().all(holds),
                "any" => parts.iter().any(holds),
                _ => !parts.iter().any(holds),
            }
        }
    }
}

/// Whether the type arguments of a path are the type parameters of an alias, as in `type Old<T> = New<T>`.
fn passes_parameters_on(parameters: &syn::Generics, aliased: &syn::Path) -> bool {
    let mut arguments = Vec::new();
    if let Some(syn::PathArguments::AngleBracketed(list)) = aliased.segments.last().map(|last| &last.arguments) {
        let types = list.args.iter().filter(|argument| !matches!(argument, syn::GenericArgument::Lifetime(_)));
        arguments.extend(types.map(|argument| quote::quote!(#argument).to_string()));
    }
    parameters.type_params().map(|parameter| parameter.ident.to_string()).eq(arguments)
}

fn heading(item: &Item) -> Option<(&[Attribute], &Visibility, &Ident, Namespace)> {
    Some(match item {
        Item::Const(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Values),
        Item::Fn(item) => (&item.attrs, &item.vis, &item.sig.ident, Namespace::Values),
        Item::Static(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Values),
        Item::Enum(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Types),
        Item::Struct(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Types),
        Item::Trait(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Types),
        Item::Type(item) => (&item.attrs, &item.vis, &item.ident, Namespace::Types),
        _ => return None,
    })
}

fn parse_module(place: &Path) -> Vec<Item> {
    let file = place.with_extension("rs");
    parse(&if file.is_file() { file } else { place.join("mod.rs") })
}

fn parse(file: &Path) -> Vec<Item> {
    let text = fs::read_to_string(file).unwrap_or_else(|error| panic!("cannot read {file:?}: {error}"));
    let parsed = syn::parse_file(&text).unwrap_or_else(|error| panic!("cannot parse {file:?}: {error}"));
    if is_compiled(&parsed.attrs) { parsed.items } else { Vec::new() }
}
