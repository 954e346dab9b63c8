//! Compiles a `.proto` file with its imports.
//!
//! protox parses each file and prost-reflect resolves the names. This module follows the imports itself, because files
//! that work with Kong break rules of protoc: they import by relative paths, and use options that nothing declares.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, UninterpretedOption,
};
use prost_reflect::{DescriptorPool, FileDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};

use crate::transform::transcoding::builtin_imports::{self, HTTP_RULE_FILE, HTTP_RULE_OPTION};
use crate::transform::transcoding::lenient_syntax::{self, HIDDEN_SLASH};

/// Maximum size of one file in bytes.
const FILE_BYTES_MAX: u64 = 4 << 20;
/// Maximum number of files on disk in one compilation.
const FILES_MAX: usize = 500;

/// Folders that are searched last: the working directory, that of Kong's container image, and Kong's include paths.
const INCLUDE_FOLDERS: [&str; 5] =
    ["", "/", "/usr/local/kong/include", "/usr/local/opt/protobuf/include", "/usr/include"];

/// The files that a compilation has read, with their content.
#[derive(Default)]
pub(super) struct Sources(Vec<(PathBuf, String)>);

struct Compilation {
    /// The folder of the file that the plugin names.
    folder: PathBuf,
    pool: DescriptorPool,
    /// The name in `pool` of each file that was begun, by its canonical path.
    names: HashMap<PathBuf, String>,
    sources: Sources,
}

/// Compiles the file at `path`. An error names the file and, if there is one, the line.
pub(super) fn compile(path: &str) -> Result<(FileDescriptor, Sources), String> {
    let found = find(path, []).and_then(|found| std::path::absolute(found).ok());
    let found = found.ok_or_else(|| format!("{path}: no such file"))?;
    let folder = found.parent().unwrap_or(&found).to_owned();
    let mut compilation =
        Compilation { folder, pool: DescriptorPool::new(), names: HashMap::new(), sources: Sources::default() };
    let name = compilation.add_path(&found)?;
    let file = compilation.pool.get_file_by_name(&name).ok_or_else(|| format!("{path}: not compiled"))?;
    Ok((file, compilation.sources))
}

impl Sources {
    /// Whether all files still have the same content.
    pub(super) fn are_unchanged(&self) -> bool {
        self.0.iter().all(|(path, text)| read(path).is_ok_and(|current| current == *text))
    }
}

impl Compilation {
    /// Adds a file on disk, unless it was added before. Returns its name in the pool.
    fn add_path(&mut self, path: &Path) -> Result<String, String> {
        let name = path.display().to_string();
        let canonical = path.canonicalize().map_err(|error| format!("{name}: {error}"))?;
        match self.names.get(&canonical) {
            Some(known) if self.pool.get_file_by_name(known).is_some() => return Ok(known.clone()),
            Some(_) => return Err(format!("{name}: the file imports itself, directly or through other files")),
            None if self.names.len() == FILES_MAX => return Err(format!("{name}: more than {FILES_MAX} imports")),
            None => drop(self.names.insert(canonical, name.clone())),
        }
        let text = read(path).map_err(|reason| format!("{name}: {reason}"))?;
        self.add_file(parse(&name, &text)?, path.parent())?;
        self.sources.0.push((path.to_owned(), text));
        Ok(name)
    }

    /// Adds the imports of a file, and then the file. `folder`: `None` for a built-in file.
    fn add_file(&mut self, mut file: FileDescriptorProto, folder: Option<&Path>) -> Result<(), String> {
        if !file.service.is_empty() {
            file.dependency.push(HTTP_RULE_FILE.to_owned());
        }
        for position in 0..file.dependency.len() {
            let import = file.dependency[position].replace(HIDDEN_SLASH, "/");
            let name = self.add_import(&import, folder)?.ok_or_else(|| {
                let importer = file.name();
                let line = line_of_import(&file, position);
                format!("{importer}:{line}: import '{import}' not found in {} or above", self.folder.display())
            })?;
            file.dependency[position] = name;
        }
        remove_foreign_options(&mut file);
        // Only the debug format has the position.
        self.pool.add_file_descriptor_proto(file).map_err(|error| format!("{error:?}"))
    }

    /// Adds a file that a file in `folder` imports. Returns its name in the pool; `None` if there is no such file.
    fn add_import(&mut self, import: &str, folder: Option<&Path>) -> Result<Option<String>, String> {
        if self.pool.get_file_by_name(import).is_some() {
            return Ok(Some(import.to_owned()));
        }
        let file = if let Ok(well_known) = GoogleFileResolver::new().open_file(import) {
            well_known.into()
        } else if let Some(path) = self.find_import(import, folder.unwrap_or(&self.folder)) {
            return self.add_path(&path).map(Some);
        } else if let Some(source) = builtin_imports::source(import) {
            parse(import, &source)?
        } else {
            return Ok(None);
        };
        self.add_file(file, None)?;
        Ok(Some(import.to_owned()))
    }

    /// Searches the folders above the files, too, because imports usually begin at the root of a tree of files.
    fn find_import(&self, import: &str, folder: &Path) -> Option<PathBuf> {
        let first = if import.starts_with('.') { folder } else { &self.folder };
        find(import, [first].into_iter().chain(folder.ancestors()).chain(self.folder.ancestors()))
    }
}

/// Returns the first regular file with this name in `folders` and `INCLUDE_FOLDERS`.
fn find<'a>(name: &str, folders: impl IntoIterator<Item = &'a Path>) -> Option<PathBuf> {
    let folders = folders.into_iter().chain(INCLUDE_FOLDERS.into_iter().map(Path::new));
    folders.map(|folder| folder.join(name)).find(|path| path.is_file())
}

/// Reads a file without its byte order mark. Invalid UTF-8 is replaced, because it is harmless in comments.
fn read(path: &Path) -> Result<String, String> {
    if fs::metadata(path).is_ok_and(|metadata| metadata.len() > FILE_BYTES_MAX) {
        return Err(format!("the file is larger than {} MiB", FILE_BYTES_MAX >> 20));
    }
    match &fs::read(path).map_err(|error| error.to_string())?[..] {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => Err("the file is in UTF-16; save it as UTF-8".to_owned()),
        [0xef, 0xbb, 0xbf, text @ ..] | text => Ok(String::from_utf8_lossy(text).into_owned()),
    }
}

fn parse(name: &str, text: &str) -> Result<FileDescriptorProto, String> {
    File::from_source(name, &lenient_syntax::rewrite(text)).map(Into::into).map_err(|error| {
        match name.ends_with(".proto") {
            true if error.to_string().ends_with("found 'edition'") => {
                format!("{name}: editions are not supported; give the plugin a copy with syntax = \"proto3\"")
            }
            true => format!("{error:?}"),
            // The parser quotes the file, which may be any file of the node, such as one with a secret.
            false => format!("{name}: not a valid .proto file"),
        }
    })
}

fn line_of_import(file: &FileDescriptorProto, position: usize) -> i32 {
    /// The number of the field `dependency` of a `FileDescriptorProto`.
    const DEPENDENCY: i32 = 3;
    let mut locations = file.source_code_info.iter().flat_map(|info| &info.location);
    let location = locations.find(|location| location.path == [DEPENDENCY, position as i32]);
    location.and_then(|location| location.span.first()).map_or(1, |line| line + 1)
}

/// Removes the options that have no effect on messages and HTTP rules, so that they need no declaration.
fn remove_foreign_options(file: &mut FileDescriptorProto) {
    file.options = None;
    remove_from_scope(&mut file.message_type, &mut file.enum_type, &mut file.extension);
    for service in &mut file.service {
        service.options = None;
        for options in service.method.iter_mut().flat_map(|method| &mut method.options) {
            keep_only("google.api.http", &mut options.uninterpreted_option);
            let names = options.uninterpreted_option.iter_mut().filter_map(|option| option.name.first_mut());
            names.for_each(|name| name.name_part = format!(".{HTTP_RULE_OPTION}"));
        }
    }
}

fn remove_from_scope(
    messages: &mut [DescriptorProto],
    enums: &mut [EnumDescriptorProto],
    extensions: &mut [FieldDescriptorProto],
) {
    let fields = messages.iter_mut().flat_map(|message| &mut message.field).chain(extensions);
    for options in fields.flat_map(|field| &mut field.options) {
        keep_only("packed", &mut options.uninterpreted_option);
    }
    for declared in enums {
        declared.options.iter_mut().for_each(|options| keep_only("allow_alias", &mut options.uninterpreted_option));
        declared.value.iter_mut().for_each(|value| value.options = None);
    }
    for message in messages {
        message.options.iter_mut().for_each(|options| keep_only("map_entry", &mut options.uninterpreted_option));
        message.oneof_decl.iter_mut().for_each(|oneof| oneof.options = None);
        message.extension_range.iter_mut().for_each(|range| range.options = None);
        remove_from_scope(&mut message.nested_type, &mut message.enum_type, &mut message.extension);
    }
}

fn keep_only(name: &str, options: &mut Vec<UninterpretedOption>) {
    options.retain(|option| option.name.first().is_some_and(|first| first.name_part.trim_start_matches('.') == name));
}
