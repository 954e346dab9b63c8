//! Writes types and signatures in a form that does not depend on imports, aliases, or the names of parameters.

use quote::ToTokens;
use syn::punctuated::Punctuated;
use syn::{
    FnArg, GenericArgument, GenericParam, Generics, Item, Lifetime, PathArguments, Receiver, ReceiverKind, ReturnType,
    Safety, Token, Type, TypeParamBound, WherePredicate, parse_quote,
};

use crate::workspace::{Namespace, Target, Workspace, segments};

/// Stands for an item of the workspace in `Signature::shape`.
const PLACEHOLDER: char = '§';

/// Two signatures are the same if their shapes are equal, and their items correspond to each other.
#[derive(Default)]
pub struct Signature {
    pub shape: String,
    /// The index of the definition for each placeholder.
    pub items: Vec<usize>,
}

/// Builds a signature from code in one module. Of the lifetimes it keeps only `'static`.
#[derive(Clone)]
pub struct Scope<'a> {
    pub workspace: &'a Workspace,
    pub module: &'a [String],
    /// The type that `Self` stands for.
    pub own_type: Option<&'a Type>,
    /// The type parameters, which are written by their position.
    pub parameters: Vec<String>,
}

impl Signature {
    /// Returns the signature with the names of its items.
    pub fn text(&self, workspace: &Workspace) -> String {
        let names = self.items.iter().map(|index| workspace.definitions[*index].name.as_str()).chain([""]);
        self.shape.split(PLACEHOLDER).zip(names).flat_map(<[&str; 2]>::from).collect()
    }

    fn push(&mut self, text: &str) {
        self.shape.push_str(text);
    }

    /// Writes each element with `write`, and `separator` between them.
    fn list<T>(&mut self, elements: impl IntoIterator<Item = T>, separator: &str, mut write: impl FnMut(T, &mut Self)) {
        for (place, element) in elements.into_iter().enumerate() {
            self.push(if place == 0 { "" } else { separator });
            write(element, self);
        }
    }
}

impl From<&str> for Signature {
    fn from(shape: &str) -> Self {
        Self { shape: shape.to_owned(), items: Vec::new() }
    }
}

impl<'a> Scope<'a> {
    pub fn new(workspace: &'a Workspace, module: &'a [String]) -> Self {
        Self { workspace, module, own_type: None, parameters: Vec::new() }
    }

    /// Returns the scope inside an item with these generics.
    pub fn with(&self, generics: &Generics) -> Self {
        let mut inner = self.clone();
        inner.parameters.extend(generics.type_params().map(|parameter| parameter.ident.to_string()));
        inner.parameters.extend(generics.const_params().map(|parameter| parameter.ident.to_string()));
        inner
    }

    pub fn of_type(&self, written: &Type) -> Signature {
        let mut out = Signature::default();
        self.write_type(written, &mut out);
        out
    }

    pub fn write_function(&self, function: &syn::Signature, out: &mut Signature) {
        let scope = self.with(&function.generics);
        out.push(if function.asyncness.is_some() { "async " } else { "" });
        out.push(if matches!(function.safety, Safety::Unsafe(_)) { "unsafe fn(" } else { "fn(" });
        out.list(&function.inputs, ", ", |input, out| match input {
            FnArg::Receiver(receiver) => {
                out.push("self: ");
                scope.write_type(&type_of(receiver), out);
            }
            FnArg::Typed(parameter) => scope.write_type(&parameter.ty, out),
        });
        out.push(")");
        scope.write_output(&function.output, out);
        scope.write_generics(&function.generics, out);
    }

    /// Writes the parameters and their bounds as one `where` clause. The scope must have these generics.
    pub fn write_generics(&self, generics: &Generics, out: &mut Signature) {
        let clause = Vec::from_iter(generics.where_clause.iter().flat_map(|clause| &clause.predicates));
        let bounded = clause.iter().filter_map(|predicate| match predicate {
            WherePredicate::Type(predicate) => Some((text_of(&predicate.bounded_ty), predicate)),
            _ => None,
        });
        let mut bounded = Vec::from_iter(bounded);

        for parameter in &generics.params {
            match parameter {
                GenericParam::Lifetime(_) => {}
                GenericParam::Const(parameter) => {
                    out.push(" where const: ");
                    self.write_type(&parameter.ty, out);
                }
                GenericParam::Type(parameter) => {
                    let in_clause = bounded.extract_if(.., |(name, _)| parameter.ident == name);
                    let in_clause = Vec::from_iter(in_clause.flat_map(|(_, predicate)| &predicate.bounds));
                    out.push(" where ");
                    self.write_path(&parameter.ident.clone().into(), out);
                    out.push(": ");
                    self.write_bounds(parameter.bounds.iter().chain(in_clause), out);
                    if let Some((_, default)) = &parameter.default {
                        out.push(" = ");
                        self.write_type(default, out);
                    }
                }
            }
        }
        for (_, predicate) in bounded {
            out.push(" where ");
            self.write_type(&predicate.bounded_ty, out);
            out.push(": ");
            self.write_bounds(&predicate.bounds, out);
        }
    }

    pub fn write_bounds<'b>(&self, bounds: impl IntoIterator<Item = &'b TypeParamBound>, out: &mut Signature) {
        let bounds = bounds.into_iter().filter(|bound| match bound {
            TypeParamBound::Lifetime(lifetime) => is_static(lifetime),
            _ => true,
        });
        out.list(bounds, " + ", |bound, out| match bound {
            TypeParamBound::Trait(bound) => {
                out.push(&text_of(&bound.maybe));
                self.write_path(&bound.path, out);
            }
            other => out.push(&text_of(other)),
        });
    }

    pub fn write_type(&self, written: &Type, out: &mut Signature) {
        match written {
            Type::Path(path) => {
                if let Some(qualifier) = &path.qself {
                    self.write_type(&qualifier.ty, out);
                    out.push(" as ");
                }
                self.write_path(&path.path, out);
            }
            Type::Reference(reference) => {
                out.push(if reference.lifetime.as_ref().is_some_and(is_static) { "&'static " } else { "&" });
                out.push(if reference.mutability.is_some() { "mut " } else { "" });
                self.write_type(&reference.elem, out);
            }
            Type::Slice(slice) => {
                out.push("[");
                self.write_type(&slice.elem, out);
                out.push("]");
            }
            Type::Array(array) => {
                out.push("[");
                self.write_type(&array.elem, out);
                out.push(&format!("; {}]", self.length(&array.len)));
            }
            Type::Tuple(tuple) => self.write_tuple(&tuple.elems, out),
            Type::Paren(inner) => self.write_type(&inner.elem, out),
            Type::ImplTrait(bounded) => {
                out.push("impl ");
                self.write_bounds(&bounded.bounds, out);
            }
            Type::TraitObject(bounded) => {
                out.push("dyn ");
                self.write_bounds(&bounded.bounds, out);
            }
            Type::FnPtr(function) => {
                out.push("fn");
                self.write_tuple(function.inputs.iter().map(|input| &input.ty), out);
                self.write_output(&function.output, out);
            }
            other => out.push(&text_of(other)),
        }
    }

    pub fn write_path(&self, path: &syn::Path, out: &mut Signature) {
        let names = segments(path);
        if let Some(own_type) = self.own_type
            && names == ["Self"]
        {
            return self.write_type(own_type, out);
        }

        if let Some(place) = self.parameters.iter().position(|parameter| *parameter == names[0]) {
            out.push(&[&[format!("T{place}")], &names[1..]].concat().join("::"));
        } else {
            match self.workspace.resolve(self.module, &names, Namespace::Types) {
                Some(Target::Defined(index)) => {
                    let definition = &self.workspace.definitions[index];
                    if let Item::Type(alias) = &definition.item
                        && alias.generics.type_params().next().is_none()
                    {
                        return Scope::new(self.workspace, &definition.module).write_type(&alias.ty, out);
                    }
                    out.shape.push(PLACEHOLDER);
                    out.items.push(index);
                }
                Some(Target::Foreign(whole) | Target::Module(whole)) => out.push(&whole.join("::")),
                None => out.push(names.last().unwrap()),
            }
        }
        self.write_arguments(&path.segments.last().unwrap().arguments, out);
    }

    fn write_arguments(&self, arguments: &PathArguments, out: &mut Signature) {
        match arguments {
            PathArguments::None => {}
            PathArguments::AngleBracketed(list) => self.write_angle_bracketed(&list.args, out),
            PathArguments::Parenthesized(function) => {
                self.write_tuple(function.inputs.iter().map(|input| &input.ty), out);
                self.write_output(&function.output, out);
            }
        }
    }

    fn write_angle_bracketed(&self, arguments: &Punctuated<GenericArgument, Token![,]>, out: &mut Signature) {
        let arguments = Vec::from_iter(arguments.iter().filter(|argument| match argument {
            GenericArgument::Lifetime(lifetime) => is_static(lifetime),
            _ => true,
        }));
        if arguments.is_empty() {
            return;
        }

        out.push("<");
        out.list(arguments, ", ", |argument, out| match argument {
            GenericArgument::Type(argument) => self.write_type(argument, out),
            GenericArgument::AssocType(argument) => {
                out.push(&format!("{} = ", argument.ident));
                self.write_type(&argument.ty, out);
            }
            other => out.push(&text_of(other)),
        });
        out.push(">");
    }

    fn write_tuple<'b>(&self, elements: impl IntoIterator<Item = &'b Type>, out: &mut Signature) {
        out.push("(");
        out.list(elements, ", ", |element, out| self.write_type(element, out));
        out.push(")");
    }

    fn write_output(&self, output: &ReturnType, out: &mut Signature) {
        if let ReturnType::Type(_, output) = output {
            out.push(" -> ");
            self.write_type(output, out);
        }
    }

    /// Returns the length of an array, with the value in the place of a constant.
    fn length(&self, length: &syn::Expr) -> String {
        if let syn::Expr::Path(name) = length
            && let Some(Target::Defined(index)) =
                self.workspace.resolve(self.module, &segments(&name.path), Namespace::Values)
            && let Item::Const(constant) = &self.workspace.definitions[index].item
        {
            return Scope::new(self.workspace, &self.workspace.definitions[index].module).length(&constant.expr);
        }
        text_of(length)
    }
}

fn is_static(lifetime: &Lifetime) -> bool {
    lifetime.ident == "static"
}

fn text_of(code: &impl ToTokens) -> String {
    code.to_token_stream().to_string()
}

/// Returns the type of a method's receiver, such as `&mut Self` for `&mut self`.
fn type_of(receiver: &Receiver) -> Type {
    match &receiver.kind {
        ReceiverKind::Reference(_, lifetime, mutability) => parse_quote!(&#lifetime #mutability Self),
        ReceiverKind::Typed(_, written) => (**written).clone(),
        _ => parse_quote!(Self),
    }
}
