//! Where the regions of Fly.io, AWS, Google Cloud and Azure are, and the projection of the map.

use std::f64::consts::{FRAC_PI_4, TAU};

/// Longitude of the left edge of `assets/world.svg`, and latitude of its upper edge.
const WEST: f64 = -169.0;
const NORTH: f64 = 78.0;
/// Height of that picture, as a part of its width.
pub(super) const WORLD_HEIGHT: f64 = 0.4575;

/// City, latitude, longitude, and the names of the regions near it.
const PLACES: &[(&str, f64, f64, &str)] = &[
    ("Amsterdam", 52.4, 4.9, "ams westeurope europe-west4"),
    ("Ashburn", 39.0, -77.5, "iad us-east-1 us-east4 eastus eastus2"),
    ("Atlanta", 33.7, -84.4, "atl"),
    ("Bahrain", 26.1, 50.6, "bah me-south-1"),
    ("Bengaluru", 13.0, 77.6, "blr"),
    ("Bogotá", 4.7, -74.1, "bog"),
    ("Boston", 42.4, -71.1, "bos"),
    ("Brussels", 50.8, 4.4, "bru europe-west1"),
    ("Bucharest", 44.4, 26.1, "otp"),
    ("Buenos Aires", -34.6, -58.4, "eze"),
    ("Cape Town", -33.9, 18.4, "cpt af-south-1"),
    ("Charleston", 32.8, -79.9, "us-east1"),
    ("Chennai", 13.1, 80.3, "maa southindia"),
    ("Chicago", 41.9, -87.6, "ord northcentralus"),
    ("Columbus", 40.0, -83.0, "cmh us-east-2 us-east5"),
    ("Dallas", 32.8, -96.8, "dfw us-south1"),
    ("Delhi", 28.6, 77.2, "del asia-south2"),
    ("Denver", 39.7, -105.0, "den"),
    ("Dubai", 25.2, 55.3, "dxb me-central-1 uaenorth"),
    ("Dublin", 53.3, -6.3, "dub eu-west-1 northeurope"),
    ("Frankfurt", 50.1, 8.7, "fra eu-central-1 europe-west3 germanywestcentral"),
    ("Guadalajara", 20.7, -103.3, "gdl"),
    ("Helsinki", 60.2, 24.9, "hel europe-north1"),
    ("Hong Kong", 22.3, 114.2, "hkg ap-east-1 asia-east2 eastasia"),
    ("Hyderabad", 17.4, 78.5, "hyd ap-south-2"),
    ("Iowa", 41.6, -93.6, "us-central1 centralus"),
    ("Jakarta", -6.2, 106.8, "cgk ap-southeast-3 asia-southeast2"),
    ("Johannesburg", -26.2, 28.0, "jnb africa-south1 southafricanorth"),
    ("Las Vegas", 36.2, -115.1, "las us-west4"),
    ("London", 51.5, -0.1, "lhr lon eu-west-2 europe-west2 uksouth"),
    ("Los Angeles", 34.1, -118.2, "lax us-west2"),
    ("Madrid", 40.4, -3.7, "mad europe-southwest1 spaincentral"),
    ("Melbourne", -37.8, 145.0, "mel ap-southeast-4 australia-southeast2 australiasoutheast"),
    ("Miami", 25.8, -80.2, "mia"),
    ("Milan", 45.5, 9.2, "mxp eu-south-1 europe-west8 italynorth"),
    ("Montreal", 45.5, -73.6, "yul ca-central-1 northamerica-northeast1"),
    ("Mumbai", 19.1, 72.9, "bom ap-south-1 asia-south1 westindia"),
    ("New York", 40.7, -74.0, "nyc jfk"),
    ("Oregon", 45.6, -121.2, "pdx us-west-2 us-west1"),
    ("Osaka", 34.7, 135.5, "kix ap-northeast-3 asia-northeast2 japanwest"),
    ("Paris", 48.9, 2.4, "cdg eu-west-3 europe-west9 francecentral"),
    ("Phoenix", 33.4, -112.1, "phx westus3"),
    ("Querétaro", 20.6, -100.4, "qro mx-central-1 mexicocentral"),
    ("Rio de Janeiro", -22.9, -43.2, "gig"),
    ("San Francisco", 37.8, -122.4, "sfo us-west-1 westus"),
    ("San Jose", 37.3, -121.9, "sjc"),
    ("Santiago", -33.4, -70.7, "scl southamerica-west1"),
    ("São Paulo", -23.6, -46.6, "gru sa-east-1 southamerica-east1 brazilsouth"),
    ("Seattle", 47.6, -122.3, "sea westus2"),
    ("Secaucus", 40.8, -74.1, "ewr"),
    ("Seoul", 37.6, 127.0, "icn ap-northeast-2 asia-northeast3 koreacentral"),
    ("Singapore", 1.4, 103.8, "sin sgp ap-southeast-1 asia-southeast1 southeastasia"),
    ("Stockholm", 59.3, 18.1, "arn eu-north-1 europe-north2 swedencentral"),
    ("Sydney", -33.9, 151.2, "syd ap-southeast-2 australia-southeast1 australiaeast"),
    ("Taiwan", 24.1, 120.5, "tpe asia-east1"),
    ("Tel Aviv", 32.1, 34.8, "tlv il-central-1 me-west1 israelcentral"),
    ("Tokyo", 35.7, 139.7, "nrt ap-northeast-1 asia-northeast1 japaneast"),
    ("Toronto", 43.7, -79.4, "yyz tor northamerica-northeast2 canadacentral"),
    ("Warsaw", 52.2, 21.0, "waw europe-central2 polandcentral"),
    ("Zurich", 47.4, 8.5, "zrh eu-central-2 europe-west6 switzerlandnorth"),
];

/// The city of a region, and its position on the picture of the world in parts of the picture's width.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct RegionPlace {
    pub city: &'static str,
    pub x: f64,
    pub y: f64,
}

/// Finds a region, also with the number of a data centre as in `fra1`, or the letter of a zone as in `us-east-1a`.
pub(super) fn find(region: &str) -> Option<RegionPlace> {
    let region = region.to_ascii_lowercase();
    let without_zone =
        region.strip_suffix(|letter: char| letter.is_ascii_lowercase()).map(|rest| rest.trim_end_matches('-'));
    let without_zone = without_zone.filter(|rest| rest.ends_with(|digit: char| digit.is_ascii_digit()));
    let without_number = region.trim_end_matches(|character: char| character.is_ascii_digit() || character == '-');
    let named = |name: &str| PLACES.iter().find(|(.., names)| names.split(' ').any(|known| known == name));
    let (city, latitude, longitude, _) = named(&region).or_else(|| named(without_zone.unwrap_or(without_number)))?;
    let (x, y) = project(*latitude, *longitude);
    Some(RegionPlace { city, x, y })
}

/// Miller's projection, as in `assets/world.py`.
fn project(latitude: f64, longitude: f64) -> (f64, f64) {
    let height = |degrees: f64| 1.25 * (FRAC_PI_4 + 0.4 * degrees.to_radians()).tan().ln();
    ((longitude - WEST) / 360.0, (height(NORTH) - height(latitude)) / TAU)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_are_found_with_their_zones() {
        let city = |region| find(region).map(|place| place.city);
        for region in ["fra", "FRA", "fra1", "fra-2", "eu-central-1", "eu-central-1b", "europe-west3-a"] {
            assert_eq!(city(region), Some("Frankfurt"), "{region}");
        }
        assert_eq!(["local", "", "frank", "eu-central-9"].map(city), [None; 4]);
    }

    #[test]
    fn projection_agrees_with_the_picture() {
        let view_box = format!("viewBox=\"0 0 4000 {:.0}\"", project(-57.0, 0.0).1 * 4000.0);
        assert!(include_str!("../../assets/world.svg").contains(&view_box), "{view_box}");
        assert!((project(-57.0, 0.0).1 - WORLD_HEIGHT).abs() < 0.001);
    }
}
