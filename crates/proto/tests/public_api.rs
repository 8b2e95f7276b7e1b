//! The protos have no breaking change since the last release: all that it declared is still declared the same. Clients
//! rely on the public ones, and its nodes on the internal ones during a rolling upgrade.
//!
//! `golden/released-COMMIT.binpb` holds the descriptors of a release. In the folder `proto` of its commit:
//! `protoc --include_imports --descriptor_set_out=released-COMMIT.binpb onrush/v1/*.proto onrush/internal/v1/*.proto`.

use std::collections::BTreeMap;

use prost::Message as _;
use prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto, FileDescriptorSet,
    MethodDescriptorProto, OneofDescriptorProto, ServiceDescriptorProto,
    field_descriptor_proto::{Label, Type},
};

const RELEASED_DESCRIPTORS: &[u8] = include_bytes!("golden/released-e55074fa.binpb");
const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/all.bin"));

/// What clients rely on: the signature of each declaration, by its kind and full name.
#[derive(Default)]
struct Contract {
    signatures: BTreeMap<String, String>,
}

impl Contract {
    fn new(files: &[FileDescriptorProto]) -> Self {
        let mut contract = Self::default();
        for file in files {
            file.service.iter().for_each(|service| contract.add_service(file.package(), service));
            file.message_type.iter().for_each(|message| contract.add_message(file.package(), message));
            file.enum_type.iter().for_each(|enumeration| contract.add_enum(file.package(), enumeration));
        }
        contract
    }

    fn decode(descriptors: &[u8]) -> Self {
        Self::new(&FileDescriptorSet::decode(descriptors).expect("a set of descriptors").file)
    }

    /// The declarations that `later` lacks or has changed. A renamed declaration counts as removed.
    fn breaks_in(&self, later: &Self) -> Vec<String> {
        let compare = |(name, before): (&String, &String)| match later.signatures.get(name) {
            None => Some(format!("{name} was removed or renamed")),
            Some(after) if after != before => Some(format!("{name} changed from `{before}` to `{after}`")),
            Some(_) => None,
        };
        self.signatures.iter().filter_map(compare).collect()
    }

    fn add_service(&mut self, scope: &str, service: &ServiceDescriptorProto) {
        let name = format!("{scope}.{}", service.name());
        self.signatures.insert(format!("service {name}"), String::new());
        for method in &service.method {
            self.signatures.insert(format!("method {name}.{}", method.name()), method_signature(method));
        }
    }

    fn add_message(&mut self, scope: &str, message: &DescriptorProto) {
        let name = format!("{scope}.{}", message.name());
        self.signatures.insert(format!("message {name}"), String::new());
        for field in &message.field {
            self.signatures.insert(format!("field {name}.{}", field.name()), field_signature(message, field));
        }

        // The entries of maps are nested messages too.
        message.nested_type.iter().for_each(|nested| self.add_message(&name, nested));
        message.enum_type.iter().for_each(|nested| self.add_enum(&name, nested));
    }

    fn add_enum(&mut self, scope: &str, enumeration: &EnumDescriptorProto) {
        let name = format!("{scope}.{}", enumeration.name());
        self.signatures.insert(format!("enum {name}"), String::new());
        for value in &enumeration.value {
            self.signatures.insert(format!("value {name}.{}", value.name()), value.number().to_string());
        }
    }
}

fn method_signature(method: &MethodDescriptorProto) -> String {
    let request_prefix = if method.client_streaming() { "stream " } else { "" };
    let response_prefix = if method.server_streaming() { "stream " } else { "" };
    format!("({request_prefix}{}) returns ({response_prefix}{})", method.input_type(), method.output_type())
}

fn field_signature(message: &DescriptorProto, field: &FieldDescriptorProto) -> String {
    let label = match field.oneof_index {
        _ if field.proto3_optional() => "optional ".to_owned(),
        _ if field.label() == Label::Repeated => "repeated ".to_owned(),
        Some(index) => format!("oneof {} ", message.oneof_decl[index as usize].name()),
        None => String::new(),
    };
    format!("{label}{:?}{} = {}", field.r#type(), field.type_name(), field.number())
}

#[test]
fn the_protos_have_no_breaking_change_since_the_release() {
    let released = Contract::decode(RELEASED_DESCRIPTORS);
    for service in ["service onrush.v1.Functions", "service onrush.internal.v1.NodeControl"] {
        assert!(released.signatures.contains_key(service), "the stored descriptors lack {service}");
    }

    let breaks = released.breaks_in(&Contract::decode(DESCRIPTORS));
    assert!(breaks.is_empty(), "breaking changes:\n{}", breaks.join("\n"));
}

/// A file with a service `S { rpc Get }`, a message `M { string id = 1; message N; enum F }` and an enum `E { A }`.
fn sample_file() -> FileDescriptorProto {
    let name = |name: &str| Some(name.to_owned());
    let method = MethodDescriptorProto {
        name: name("Get"),
        input_type: name(".p.M"),
        output_type: name(".p.M"),
        ..Default::default()
    };
    let field = FieldDescriptorProto {
        name: name("id"),
        number: Some(1),
        r#type: Some(Type::String.into()),
        ..Default::default()
    };
    let message = DescriptorProto {
        name: name("M"),
        field: vec![field],
        nested_type: vec![DescriptorProto { name: name("N"), ..Default::default() }],
        enum_type: vec![EnumDescriptorProto { name: name("F"), ..Default::default() }],
        oneof_decl: vec![OneofDescriptorProto { name: name("choice"), ..Default::default() }],
        ..Default::default()
    };
    let value = prost_types::EnumValueDescriptorProto { name: name("A"), number: Some(0), ..Default::default() };
    FileDescriptorProto {
        package: name("p"),
        service: vec![ServiceDescriptorProto { name: name("S"), method: vec![method], ..Default::default() }],
        message_type: vec![message],
        enum_type: vec![EnumDescriptorProto { name: name("E"), value: vec![value], ..Default::default() }],
        ..Default::default()
    }
}

type Edit = fn(&mut FileDescriptorProto);

fn breaks_after(edit: Edit) -> Vec<String> {
    let mut edited = sample_file();
    edit(&mut edited);
    Contract::new(&[sample_file()]).breaks_in(&Contract::new(&[edited]))
}

fn method(file: &mut FileDescriptorProto) -> &mut MethodDescriptorProto {
    &mut file.service[0].method[0]
}

fn field(file: &mut FileDescriptorProto) -> &mut FieldDescriptorProto {
    &mut file.message_type[0].field[0]
}

#[test]
fn each_kind_of_breaking_change_is_found() {
    let cases: &[(&str, Edit)] = &[
        ("service p.S was removed", |file| file.service.clear()),
        ("service p.S was removed", |file| file.service[0].name = Some("T".into())),
        ("service p.S was removed", |file| file.package = Some("q".into())),
        ("method p.S.Get was removed", |file| file.service[0].method.clear()),
        ("method p.S.Get was removed", |file| method(file).name = Some("Read".into())),
        ("to `(.p.M.N) returns (.p.M)`", |file| method(file).input_type = Some(".p.M.N".into())),
        ("to `(.p.M) returns (.p.M.N)`", |file| method(file).output_type = Some(".p.M.N".into())),
        ("to `(stream .p.M) returns (.p.M)`", |file| method(file).client_streaming = Some(true)),
        ("to `(.p.M) returns (stream .p.M)`", |file| method(file).server_streaming = Some(true)),
        ("message p.M was removed", |file| file.message_type.clear()),
        ("message p.M was removed", |file| file.message_type[0].name = Some("O".into())),
        ("message p.M.N was removed", |file| file.message_type[0].nested_type.clear()),
        ("field p.M.id was removed", |file| file.message_type[0].field.clear()),
        ("field p.M.id was removed", |file| field(file).name = Some("key".into())),
        ("to `String = 2`", |file| field(file).number = Some(2)),
        ("to `Bytes = 1`", |file| field(file).set_type(Type::Bytes)),
        (".p.M.N = 1`", |file| field(file).type_name = Some(".p.M.N".into())),
        ("to `repeated String = 1`", |file| field(file).set_label(Label::Repeated)),
        ("to `optional String = 1`", |file| field(file).proto3_optional = Some(true)),
        ("to `oneof choice String = 1`", |file| field(file).oneof_index = Some(0)),
        ("enum p.E was removed", |file| file.enum_type.clear()),
        ("enum p.M.F was removed", |file| file.message_type[0].enum_type.clear()),
        ("value p.E.A was removed", |file| file.enum_type[0].value.clear()),
        ("value p.E.A was removed", |file| file.enum_type[0].value[0].name = Some("B".into())),
        ("value p.E.A changed from `0` to `1`", |file| file.enum_type[0].value[0].number = Some(1)),
    ];
    for (expected, edit) in cases {
        let breaks = breaks_after(*edit);
        assert!(breaks.iter().any(|found| found.contains(*expected)), "expected {expected:?}, found {breaks:?}");
    }
}

#[test]
fn additions_are_not_breaking_changes() {
    let edits: &[Edit] = &[
        |file| file.service.push(Default::default()),
        |file| file.service[0].method.push(Default::default()),
        |file| file.message_type.push(Default::default()),
        |file| file.message_type[0].field.insert(0, Default::default()),
        |file| file.enum_type[0].value.push(Default::default()),
    ];
    for edit in edits {
        assert_eq!(breaks_after(*edit), Vec::<String>::new());
    }
}
