//! The pods of `manifests/shop.yaml` answer the commands of `docs/shop.md`, with this machine's Python for an image.

use std::fs;

use crate::world::{READY, World};
use crate::{faults, programs};

const IMAGE: &str = "ferrymq.local/python:1";

#[tokio::test]
#[ignore = "needs a Kubernetes: cargo xtask test kubernetes"]
async fn the_pods_of_the_shop_take_the_orders_of_its_page() {
    if faults::left_out("shop") {
        return;
    }
    let world = World::new("shop").await;
    load_python(&world);
    let manifest = fs::read_to_string("manifests/shop.yaml").expect("the manifest is there");
    world.apply(&manifest.replace("python:3.13-slim", IMAGE));
    world.wait_ready("messagequeue/shop", READY);
    for service in ["product", "cart", "order", "stock"] {
        world.wait_condition(&format!("deploy/shop-{service}"), "Available", READY);
    }

    let page = fs::read_to_string("docs/shop.md").expect("the page is there");
    assert!(page.contains("\n$ shop checkout "), "the page shows an order");
    for (line, answer) in page.lines().zip(page.lines().skip(1)) {
        let Some(request) = line.strip_prefix("$ shop ") else { continue };
        let command = format!("exec deploy/shop-product -c service -- python /shop/shop.py {request}");
        let arguments: Vec<&str> = command.split(' ').collect();
        assert_eq!(world.kubectl(&arguments).trim(), answer, "{line}");
    }
}

/// Packs the image, and puts it onto every node.
fn load_python(world: &World) {
    let file = tempfile::NamedTempFile::new().expect("a file can be made");
    let archive = file.path().to_str().expect("its path is text");
    programs::python("pack_image", &[IMAGE, archive]).unwrap_or_else(|printed| panic!("{printed}"));
    for node in world.kubectl(&["get", "nodes", "--output=jsonpath={.items[*].metadata.name}"]).split_whitespace() {
        faults::ctr(node, &["images", "import", archive]);
    }
}
