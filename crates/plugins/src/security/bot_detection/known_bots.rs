//! Recognizes crawlers, monitors and HTTP libraries by the names that Kong 3.9 rejects. They come from the list of bots
//! of the project ua-parser.
//!
//! Names that match a pattern in `WORDS`, such as every name with "crawl", are not listed again.

use std::sync::LazyLock;

use regex::bytes::{Regex, RegexBuilder};

/// Regular expressions for the `User-Agent` of a bot. They match anywhere in it unless they have an anchor.
const WORDS: &[&str] = &[
    "(?i:spider|crawl)",
    "[Ss]crape",
    // A name that ends in one of these words, with its version.
    "(?:[Aa]rchiver|[Ii]ndexer|[Bb]ot)[/ ][0-9]",
    "/[A-z]+[Bb]ot-[0-9]",
    "/(?:Axtaris|Isara|ShopSalad|Tailsweep|fetchurl)[ -][0-9]",
    "Google.*/\\+/web/snippet",
    " PTST/[0-9]+\\.?[0-9]+$",
];

/// Names of programs, separated by `|`. They match anywhere in a `User-Agent` unless they have an anchor.
const PROGRAMS: &str = "\
    50\\.nu|Aboundex|Accoona-[A-z]{1,30}-Agent|AdsBot-Google|Apache-HttpClient|AppEngine-Google|Ask Jeeves|BUbiNG|\
    BingPreview|BlogBridge|Bloglovin|BoardReader Blog Indexer|BoardReader Favicon Fetcher|BotName/\\$BotVersion|\
    BotSeer|Catchpoint|Checklinks|Daumoa|Feed Seeker Bot|Feedbin|Finderbots|Flamingo_SearchEngine|FollowSite Bot|\
    Genieo|Go-http-client|GomezAgent|Google SketchUp|Google-HTTP-Java-Client|Googlebot|HiddenMarket|HooWWWer|\
    HttpMonitor|IP2[a-z]{1,30}Bot|Icarus6j|IconSurf|IlTrovatore|InfuzApp|InternetArchive|JNLP|Job Roboter|KaloogaBot|\
    Kraken|Kurzor|LEIA|LesnikBot|Linguee Bot|LinkAider|LinkedInBot|Lite Bot|Llaut|MJ12bot|Mail\\.RU_Bot|\
    Mediapartners-Google|Microsoft .{0,30} Bot|Mtps Feed Aggregation System|Netvibes|NewsGator|Nutch|Nymesis|OOZBOT|\
    ObjectsSearch|OgScrper|Orbiter|PagePeeker|PagesInventory|PaxleFramework|Peeplo Screenshot Bot|PlantyNet_WebRobot|\
    Pompos|Python-urllib|Qwantify|Read%20Later|Reaper|RedCarpet|Retreiver|Riddler|Rival IQ|SEOstats|Scrapy|Scrubby|\
    SemrushBot|SimplePie|SimpleRSS|Simpy|SiteCat Webbot|SiteCon|Slack-ImgProxy|Slackbot-LinkExpanding|Slurp|\
    Squrl Java|Stringer|TLSProber|TheUsefulbot|ThumbShotsBot|Thumbshots\\.ru|Tiny Tiny RSS|Twitterbot|URL2PNG|\
    Vagabondo|VoilaBot|Votay bot|WASALive.Bot|WIRE|WeSEE:[A-z]|Web-sniffer|WebThumb|WhatWeb|WhatsApp|WinHTTP|\
    WordPress|Wotbox|Xenu(?:.s)? Link Sleuth|Xerka [A-z]{1,30}Bot|YahooSeeker|Yandex[0-9A-Z_a-z]|YodaoBot|\
    YottaaMonitor|Yowedo|ZeBot_www.ze\\.bz|ZooShot|ZyBorg|\\bYeti|^NING|^Zao|^vortex|^voyager|[Cc]harlotte|aihttp|\
    altavista|archive.{0,30}\\.org_bot|archiver|axios|bingbot|blitzbot|boitho.com-dc|clumboot|favicon|findlinks|\
    furlbot|gigabot|gonzo1|grub-client|heritrix|holmes|htdig|http%20client|ichiro|jbot\\b|larbin|lycos|masidani_bot|\
    masscan|mogimogi|mozDex|msnbot|msrbot|netresearch|okhttp|reqwest|scalaj-http|scooter|searchsight|seekbot|\
    semanticdiscovery|snappy|unirest-(?:java|python|ruby|nodejs|php|net)|www\\.almaden\\.ibm\\.com|yacy";

/// Names of programs that match only at the start of a word and followed by `/` and a digit, such as `Argus/1`.
const VERSIONED_PROGRAMS: &str = "\
    008|Altresium|Argus|BaiduMobaider|BoardReader|DNSGroup|DataparkSearch|EDI|Goodzer|Grub|INGRID|Infohelfer|LOOQ|\
    PathDefender|Peew|PostPost|Steeler|VSE|WebCrunch|WebZIP|Y!J-BR[A-Z]|envolk|sproose|wminer";

/// As `VERSIONED_PROGRAMS`, but the version must have two parts, such as `aws-cli/2.1`.
const RELEASED_PROGRAMS: &str =
    "Boto3?|JetS3t|aws-cli|aws-sdk-(?:cpp|go|java|nodejs|ruby2?|dotnet-(?:[0-9]{1,2}|core))|s3fs";

static BOTS: LazyLock<Result<Regex, regex::Error>> = LazyLock::new(|| {
    let words = WORDS.join("|");
    let pattern = format!(
        "{words}|{PROGRAMS}|\\b(?:{VERSIONED_PROGRAMS})/[0-9]|\\b(?:{RELEASED_PROGRAMS})/[0-9]+\\.[0-9]|\
         (?:facebookexternalhit/|Pingdom\\.com_bot_version_)[0-9]+\\.[0-9]"
    );
    RegexBuilder::new(&pattern).unicode(false).build()
});

/// Returns the expression that matches the `User-Agent` of every known bot. It is compiled at the first call.
pub(super) fn regex() -> Result<&'static Regex, String> {
    BOTS.as_ref().map_err(ToString::to_string)
}
