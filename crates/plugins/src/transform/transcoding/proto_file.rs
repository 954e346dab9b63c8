//! The `.proto` file that a plugin names, in the form that requests use, and the warnings about it.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use prost_reflect::{FileDescriptor, MethodDescriptor};
use serde_json::Value;
use tidegate_base::lock::Lock;
use tidegate_entity::Doc;
use tidegate_entity::kind::plugin_declaration::ConfigReview;

use crate::transform::transcoding::compile::{Sources, compile};
use crate::transform::transcoding::http_rules::HttpRules;
use crate::transform::transcoding::request::call_path;

/// The files that were compiled last, with their paths in the config. Many routes usually name the same file, and each
/// write compiles it for its warnings, too.
static RECENT: Mutex<VecDeque<(String, Arc<ProtoFile>)>> = Mutex::new(VecDeque::new());
/// Maximum length of `RECENT`; the oldest file is evicted.
const RECENT_MAX: usize = 16;

/// The services of a file and of its public imports.
pub(crate) struct ProtoFile {
    /// The methods with their paths, such as `/shop.Orders/Get`.
    methods: Vec<(String, MethodDescriptor)>,
    pub(crate) rules: HttpRules,
    sources: Sources,
}

/// Warns about a `proto` that this node cannot use. The write succeeds, as in Kong, because other nodes may have the
/// file.
#[derive(Debug)]
pub(crate) struct ProtoReview;

impl ProtoFile {
    /// Loads the file that a plugin's config names; `None` if it names none.
    pub(crate) fn of_config(config: &Doc) -> Option<Result<Arc<Self>, String>> {
        let path = config.get("proto").and_then(Value::as_str)?;
        Some(Self::load(path).map_err(|reason| format!("cannot use config.proto: {reason}")))
    }

    /// Returns the method that a gRPC call with this path invokes.
    pub(crate) fn method(&self, path: &[u8]) -> Option<&MethodDescriptor> {
        self.methods.iter().find(|(own, _)| own.as_bytes() == path).map(|(_, method)| method)
    }

    fn load(path: &str) -> Result<Arc<Self>, String> {
        let known = RECENT.locked().iter().find(|(known, _)| known == path).map(|(_, file)| Arc::clone(file));
        if let Some(file) = known.filter(|file| file.sources.are_unchanged()) {
            return Ok(file);
        }
        let (descriptor, sources) = compile(path)?;
        let mut files = Vec::new();
        add_with_public_imports(descriptor, &mut files);
        let mut methods = Vec::new();
        for service in files.iter().flat_map(FileDescriptor::services) {
            methods.extend(service.methods().map(|method| (call_path(&method), method)));
        }
        let rules = HttpRules::new(methods.iter().map(|(_, method)| method));
        let file = Arc::new(Self { methods, rules, sources });
        let mut recent = RECENT.locked();
        recent.retain(|(known, _)| known != path);
        recent.truncate(RECENT_MAX - 1);
        recent.push_front((path.to_owned(), Arc::clone(&file)));
        Ok(file)
    }
}

fn add_with_public_imports(file: FileDescriptor, files: &mut Vec<FileDescriptor>) {
    if !files.contains(&file) {
        file.public_dependencies().for_each(|import| add_with_public_imports(import, files));
        files.push(file);
    }
}

impl ConfigReview for ProtoReview {
    fn warnings(&self, plugin: &str, config: &Doc) -> Vec<String> {
        let failure = |reason: String, requests: &str| {
            vec![format!(
                "{reason}; {requests} get status 500 until the file is correct and the plugin is written again"
            )]
        };
        match plugin {
            "grpc-gateway" => match ProtoFile::of_config(config) {
                Some(Ok(file)) => file.rules.warnings.clone(),
                Some(Err(reason)) => failure(reason, "requests"),
                None => vec!["config.proto is not set, so all requests get status 400".to_owned()],
            },
            "grpc-web" => match ProtoFile::of_config(config) {
                Some(Err(reason)) => failure(reason, "requests with JSON"),
                Some(Ok(_)) | None => Vec::new(),
            },
            _ => Vec::new(),
        }
    }
}
