//! Images and documents in a request.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// An image or a document in base64.
#[derive(Clone, Debug)]
pub(crate) struct Media<'a> {
    /// In lower case, without parameters.
    pub media_type: String,
    pub data: &'a str,
}

impl<'a> Media<'a> {
    pub(crate) fn new(media_type: &str, data: &'a str) -> Self {
        let media_type = media_type.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
        Self { media_type: if media_type == "image/jpg" { "image/jpeg".to_owned() } else { media_type }, data }
    }

    /// Reads a `data:` URL.
    pub(crate) fn of_url(url: &'a str) -> Option<Self> {
        url.strip_prefix("data:")?.split_once(";base64,").map(|(media_type, data)| Self::new(media_type, data))
    }

    pub(crate) fn url(&self) -> String {
        format!("data:{};base64,{}", self.media_type, self.data)
    }

    /// Returns the format of an image that all providers with images take.
    pub(crate) fn image_format(&self) -> Option<&str> {
        self.media_type.strip_prefix("image/").filter(|format| ["jpeg", "png", "gif", "webp"].contains(format))
    }

    pub(crate) fn is_image(&self) -> bool {
        self.media_type.starts_with("image/")
    }

    pub(crate) fn is_pdf(&self) -> bool {
        self.media_type == "application/pdf"
    }

    pub(crate) fn is_text(&self) -> bool {
        let formats = ["/json", "+json", "/xml", "+xml", "/yaml", "/x-yaml"];
        self.media_type.starts_with("text/") || formats.iter().any(|end| self.media_type.ends_with(end))
    }

    /// Returns the content of a text file. The error is for a provider that has no other way to take the file.
    pub(crate) fn text(&self) -> Result<String, String> {
        if !self.is_text() {
            return Err(self.refusal());
        }
        let text = STANDARD.decode(self.data).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        text.ok_or_else(|| format!("a file of the type '{}' must be UTF-8 in base64", self.media_type))
    }

    pub(crate) fn refusal(&self) -> String {
        format!("the provider takes no files of the type '{}': convert the file, or send its text", self.media_type)
    }
}
