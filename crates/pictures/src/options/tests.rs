use std::collections::BTreeSet;

use http::{HeaderMap, HeaderValue, header::ACCEPT};
use onrush_types::Pictures;

use super::*;

fn output(text: &str) -> Output {
    Options::parse(text).unwrap().output
}

#[test]
fn the_options_of_loaders_mean_the_same_as_their_long_forms() {
    for (written, meant) in [
        // Astro.
        (
            "onerror=redirect,width=640,height=480,quality=high,fit=fill,format=avif",
            "w=640,h=480,q=85,fit=squeeze,f=webp",
        ),
        // Nuxt.
        ("w=320,h=200,dpr=2,fit=cover,g=auto,q=70,f=jpg,sharpen=1", "width=640,height=400,fit=cover,q=70,f=jpeg"),
        // Next.js.
        ("width=828,quality=75,format=auto", "f=auto,q=75,w=828"),
        // unpic.
        ("background=%23FFF,width=99.6,f=auto,fit=cover", "background=#fff,w=100,f=auto,fit=cover"),
        // The binding.
        ("width=400,fit=scale-down/format=image%2Fpng,anim=true", "w=400,f=png"),
    ] {
        assert_eq!(output(written), output(meant), "{written}");
    }
    assert_eq!(output("rotate=-90/w=1").transforms.len(), 2);
}

#[test]
fn a_url_may_encode_its_commas_but_a_value_of_code_stays_one_value() {
    let of_url = |text| Options::parse_url(text).unwrap().output;
    assert_eq!(of_url("w=5%2Cmetadata=copyright%2czoom=1%2Cq%3D9"), output("w=5,q=9"));
    assert_eq!(of_url("background=rgb(1,2%2C3),w=5"), output("background=rgb(1%2C2%2C3),w=5"));
    assert_eq!(of_url("trim.left=4,dpr=2,trim.top=1"), output("trim=2;0;0;8"));
    assert_eq!(output("background=red%2Cw=5").transforms[0].width, None);
}

#[test]
fn an_invalid_option_is_named() {
    for (text, expected) in [
        ("width=0", "invalid width \"0\": expected a number of pixels from 1"),
        ("w=NaN", "invalid w"),
        ("h=-1", "invalid h"),
        ("q=101", "from 1 to 100"),
        ("dpr=0", "invalid dpr"),
        ("fit=stretch", "expected scale-down"),
        ("format=tiff", "expected auto"),
        ("gravity=face", "is not analysed"),
        ("trim=1;2", "TOP;RIGHT"),
        ("gamma=2", "unknown option gamma"),
        ("photos", "unknown option photos"),
        ("w=1/".repeat(17).as_str(), "at most 16"),
    ] {
        let refusal = Options::parse(text).unwrap_err();
        assert!(refusal.status == 400 && refusal.message.contains(expected), "{text}: {refusal:?}");
    }
}

#[test]
fn huge_sizes_become_the_largest_allowed() {
    assert_eq!(output("w=1000000,h=300"), output("w=8192,h=300"));
    assert_eq!(output("w=1000000,h=500000,fit=cover"), output("w=4096,h=2048,fit=cover"));
}

#[test]
fn the_lists_of_a_function_round_widths_up_and_keep_the_shape() {
    let allowed = Pictures { widths: vec![640, 320], qualities: vec![50, 75], ..Pictures::default() };
    for (asked, given) in [("w=160,h=90,q=10", "w=320,h=180,q=50"), ("w=321", "w=640,q=75"), ("w=5000", "w=640,q=75")] {
        let mut restricted = output(asked);
        restricted.restrict(&allowed);
        assert_eq!(restricted, output(given), "{asked}");
    }
}

#[test]
fn ten_thousand_widths_are_few_coarse_variants() {
    let coarse = (1..=10_000).map(|width| output(&format!("w={width},q={},fit=cover", width % 100 + 1)).coarsen());
    let distinct: BTreeSet<_> = coarse.inspect(|output| assert!(output.is_plain())).map(|o| format!("{o:?}")).collect();
    assert_eq!(distinct.len(), 14);

    let card = output("w=1200,h=630,fit=cover").coarsen();
    assert_eq!(card, output("w=1280,h=672,fit=cover"));
    assert!(!card.is_plain());
    assert_eq!(output("w=728,h=90,fit=cover").coarsen(), output("w=828,h=102,fit=cover"));
}

#[test]
fn webp_must_be_named() {
    for (accept, expected) in
        [("image/avif, image/webp,*/*;q=0.8", true), ("*/*", false), ("image/*", false), ("image/webp;q=0", false)]
    {
        let headers = HeaderMap::from_iter([(ACCEPT, HeaderValue::from_static(accept))]);
        assert_eq!(accepts(&headers, "image/webp"), expected);
    }
}
