//! What a program can rely on in one item: its signature, its public members, and the traits that it implements.

use std::collections::{BTreeMap, BTreeSet};

use syn::punctuated::Punctuated;
use syn::{Attribute, Fields, ImplItem, Item, ItemEnum, ItemImpl, ItemTrait, Token, TraitItem, Type};

use crate::signature::{Scope, Signature};
use crate::workspace::{Namespace, Segments, Target, Workspace, is_compiled, is_public, segments};

/// The promises of an item. Their labels follow its path, such as `::new` or `.port`.
#[derive(Default)]
pub struct Promises {
    pub signatures: BTreeMap<String, Signature>,
    /// The labels in `signatures` that are not stable: hidden methods, and traits that no program can name.
    pub unstable: BTreeSet<String>,
    /// The lists that cannot grow, because a program writes all their elements: in a literal, a `match` or an `impl`.
    pub closed: BTreeMap<String, BTreeSet<String>>,
}

/// Finds the promises of the items of a workspace.
pub struct PromiseReader<'a> {
    workspace: &'a Workspace,
    /// The `impl` blocks of each definition, with their modules.
    blocks: BTreeMap<usize, Vec<&'a (Segments, ItemImpl)>>,
}

impl<'a> PromiseReader<'a> {
    pub fn new(workspace: &'a Workspace) -> Self {
        let mut blocks = BTreeMap::<_, Vec<_>>::new();
        for entry @ (module, block) in &workspace.blocks {
            if let Type::Path(own) = &*block.self_ty
                && let Some(Target::Defined(index)) = workspace.resolve(module, &segments(&own.path), Namespace::Types)
            {
                blocks.entry(index).or_default().push(entry);
            }
        }
        Self { workspace, blocks }
    }

    /// `is_named`: whether a program can name a definition.
    pub fn read(&self, index: usize, is_named: impl Fn(usize) -> bool) -> Promises {
        let definition = &self.workspace.definitions[index];
        let mut promises = Promises::default();
        promises.add_item(&Scope::new(self.workspace, &definition.module), &definition.item);

        for (module, block) in self.blocks.get(&index).into_iter().flatten() {
            let scope = Scope { own_type: Some(&block.self_ty), ..Scope::new(self.workspace, module) };
            let scope = scope.with(&block.generics);
            match &block.trait_ {
                Some((implemented, _)) => promises.add_implementation(&scope, implemented, block, &is_named),
                None => promises.add_methods(&scope, block),
            }
        }
        promises
    }
}

impl Promises {
    fn add(&mut self, label: impl Into<String>, signature: impl Into<Signature>) {
        self.signatures.insert(label.into(), signature.into());
    }

    fn add_item(&mut self, scope: &Scope<'_>, item: &Item) {
        match item {
            Item::Fn(item) => self.add_function(scope, "", &item.sig),
            Item::Const(item) => self.add_constant(scope, "", &item.ty),
            Item::Static(item) => self.add("", scope.of_type(&item.ty)),
            Item::Type(item) => {
                let scope = self.add_heading(scope, "type", &item.generics);
                self.add(" as a type", scope.of_type(&item.ty));
            }
            Item::Struct(item) => {
                let scope = self.add_heading(scope, "struct", &item.generics);
                self.add_derived(&item.attrs);
                self.add_fields(&scope, "", &item.attrs, &item.fields, |field| is_public(&field.vis));
            }
            Item::Enum(item) => self.add_enum(scope, item),
            Item::Trait(item) => self.add_trait(scope, item),
            _ => {}
        }
    }

    /// Adds the kind of a type and its generics. Returns the scope inside the type.
    fn add_heading<'a>(&mut self, scope: &Scope<'a>, kind: &str, generics: &syn::Generics) -> Scope<'a> {
        let scope = scope.with(generics);
        let mut heading = Signature::from(kind);
        heading.shape += &" 'a".repeat(generics.lifetimes().count());
        scope.write_generics(generics, &mut heading);
        self.add("", heading);
        scope
    }

    fn add_function(&mut self, scope: &Scope<'_>, label: &str, function: &syn::Signature) {
        let mut signature = Signature::default();
        scope.write_function(function, &mut signature);
        self.add(label, signature);
        if function.constness.is_some() {
            self.add(format!("{label} in constants"), "");
        }
    }

    fn add_constant(&mut self, scope: &Scope<'_>, label: &str, written: &Type) {
        // In a constant, each lifetime is `'static`, whether it is written or not.
        let mut signature = scope.of_type(written);
        signature.shape = signature.shape.replace("&'static ", "&");
        self.add(label, signature);
        self.add(format!("{label} in constants"), "");
    }

    fn add_fields(
        &mut self,
        scope: &Scope<'_>,
        owner: &str,
        attributes: &[Attribute],
        fields: &Fields,
        is_visible: impl Fn(&syn::Field) -> bool,
    ) {
        let mut names = BTreeSet::new();
        let mut is_closed = is_exhaustive(attributes);
        for (place, field) in fields.iter().filter(|field| is_compiled(&field.attrs)).enumerate() {
            if is_visible(field) {
                let name = field.ident.as_ref().map_or_else(|| place.to_string(), ToString::to_string);
                self.add(format!("{owner}.{name}"), scope.of_type(&field.ty));
                names.insert(name);
            } else {
                is_closed = false;
            }
        }
        if is_closed {
            self.closed.insert(format!("{owner}: the fields"), names);
        }
    }

    fn add_enum(&mut self, scope: &Scope<'_>, item: &ItemEnum) {
        let scope = self.add_heading(scope, "enum", &item.generics);
        self.add_derived(&item.attrs);

        let mut names = BTreeSet::new();
        for variant in item.variants.iter().filter(|variant| is_compiled(&variant.attrs)) {
            let label = format!("::{}", variant.ident);
            self.add(&label, "variant");
            self.add_fields(&scope, &label, &variant.attrs, &variant.fields, |_| true);
            names.insert(variant.ident.to_string());
        }
        if is_exhaustive(&item.attrs) {
            self.closed.insert(": the variants".to_owned(), names);
        }
    }

    fn add_trait(&mut self, scope: &Scope<'_>, item: &ItemTrait) {
        let scope = self.add_heading(scope, "trait", &item.generics);
        let mut supertraits = Signature::default();
        scope.write_bounds(&item.supertraits, &mut supertraits);
        self.add(" with its supertraits", supertraits);

        let mut required = BTreeSet::new();
        for member in &item.items {
            let (name, has_default) = match member {
                TraitItem::Fn(method) if is_compiled(&method.attrs) => {
                    self.add_function(&scope, &format!("::{}", method.sig.ident), &method.sig);
                    (&method.sig.ident, method.default.is_some())
                }
                TraitItem::Const(constant) if is_compiled(&constant.attrs) => {
                    self.add_constant(&scope, &format!("::{}", constant.ident), &constant.ty);
                    (&constant.ident, constant.default.is_some())
                }
                TraitItem::Type(associated) if is_compiled(&associated.attrs) => {
                    let mut bounds = Signature::from("type: ");
                    scope.write_bounds(&associated.bounds, &mut bounds);
                    self.add(format!("::{}", associated.ident), bounds);
                    (&associated.ident, associated.default.is_some())
                }
                _ => continue,
            };
            if !has_default {
                required.insert(name.to_string());
            }
        }
        self.closed.insert(": the members without a default".to_owned(), required);
    }

    fn add_methods(&mut self, scope: &Scope<'_>, block: &ItemImpl) {
        for member in &block.items {
            match member {
                ImplItem::Fn(method) if is_public(&method.vis) && is_compiled(&method.attrs) => {
                    let label = format!("::{}", method.sig.ident);
                    self.add_function(scope, &label, &method.sig);
                    // The bounds of the block are bounds of each of its methods.
                    scope.write_generics(&block.generics, self.signatures.get_mut(&label).unwrap());
                    if is_hidden(&method.attrs) {
                        self.unstable.extend([format!("{label} in constants"), label]);
                    }
                }
                ImplItem::Const(constant) if is_public(&constant.vis) && is_compiled(&constant.attrs) => {
                    self.add_constant(scope, &format!("::{}", constant.ident), &constant.ty);
                }
                _ => {}
            }
        }
    }

    /// A trait is known by its last name, as in `derive`.
    fn add_implementation(
        &mut self,
        scope: &Scope<'_>,
        implemented: &syn::Path,
        block: &ItemImpl,
        is_named: impl Fn(usize) -> bool,
    ) {
        let mut whole = Signature::default();
        scope.write_path(implemented, &mut whole);
        let text = whole.text(scope.workspace);
        let (path, arguments) = text.split_at(text.find('<').unwrap_or(text.len()));
        let label = format!(" as {}{arguments}", path.rsplit("::").next().unwrap());

        let mut associated = Signature::default();
        for member in &block.items {
            if let ImplItem::Type(member) = member {
                associated.shape += &format!(" {} = ", member.ident);
                scope.write_type(&member.ty, &mut associated);
            }
        }
        if label == " as Drop" || !whole.items.iter().all(|index| is_named(*index)) {
            self.unstable.insert(label.clone());
        }
        self.add(label, associated);
    }

    fn add_derived(&mut self, attributes: &[Attribute]) {
        for attribute in attributes.iter().filter(|attribute| attribute.path().is_ident("derive")) {
            for derived in attribute.parse_args_with(Punctuated::<syn::Path, Token![,]>::parse_terminated).unwrap() {
                self.add(format!(" as {}", segments(&derived).last().unwrap()), "");
            }
        }
    }
}

fn is_exhaustive(attributes: &[Attribute]) -> bool {
    !attributes.iter().any(|attribute| attribute.path().is_ident("non_exhaustive"))
}

fn is_hidden(attributes: &[Attribute]) -> bool {
    let mut of_docs = attributes.iter().filter(|attribute| attribute.path().is_ident("doc"));
    of_docs.any(|attribute| attribute.parse_args::<syn::Ident>().is_ok_and(|word| word == "hidden"))
}
