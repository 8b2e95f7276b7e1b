use super::*;
use crate::{ClientRequest, SeenFunction};

fn requested(seen: &SeenFunction, command: Command) -> Proposal {
    let request =
        ClientRequest { fingerprint: Digest([1; 32]), seen: vec![seen.clone()], summary: "note".to_owned(), command };
    propose(Command::Requested(Box::new(request)))
}

fn remove() -> Command {
    Command::RemoveFunction { name: thumbnail(), with_routes: false }
}

#[test]
fn a_deploy_is_refused_after_another_deploy_or_a_removal_unless_its_spec_is_live() {
    for (before, meanwhile, is_accepted) in [
        (vec![], vec![], true),
        (vec![put(1, None)], vec![put(1, None), Command::SetCap { name: thumbnail(), cap: Some(1) }], true),
        (vec![put(1, None), remove()], vec![], true),
        (vec![put(1, None)], vec![put(9, None)], true),
        (vec![], vec![put(2, None)], false),
        (vec![put(1, None)], vec![put(9, None), put(1, None)], false),
        (vec![put(1, None)], vec![remove()], false),
        (vec![], vec![put(9, None), remove()], false),
    ] {
        let mut catalog = formed();
        for command in before {
            catalog.apply(&propose(command)).accepted().unwrap();
        }
        let seen = catalog.see_function(&thumbnail());
        for command in meanwhile.clone() {
            catalog.apply(&propose(command)).accepted().unwrap();
        }
        let outcome = catalog.apply(&requested(&seen, put(9, None))).accepted().map(drop).map_err(|it| it.code);
        assert_eq!(outcome, if is_accepted { Ok(()) } else { Err(Code::Conflict) }, "{meanwhile:?}");
    }
}

#[test]
fn a_repeated_request_returns_its_first_receipt() {
    let mut catalog = formed();
    let proposal = requested(&catalog.see_function(&thumbnail()), put(1, None));
    let first = catalog.apply(&proposal);
    let receipt = first.receipt.clone().unwrap();
    assert_eq!((receipt.fingerprint, receipt.is_changed, receipt.summary.as_str()), (Digest([1; 32]), true, "note"));

    catalog.apply(&propose(put(2, None)));
    assert_eq!(catalog.apply(&Proposal { command: remove(), ..proposal }), first);
}
