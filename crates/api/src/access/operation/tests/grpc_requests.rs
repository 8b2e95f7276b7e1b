//! A request for each method of the public descriptors, so that no new method escapes the test.

use onrush_proto::PUBLIC_DESCRIPTORS;
use prost::{
    Message as _,
    encoding::{bytes, string, uint64},
};
use prost_types::{DescriptorProto, FileDescriptorSet, field_descriptor_proto::Type};

use super::{DIGEST, ID, NAMESPACE, Operation, TestRequest};

fn operation(method: &str) -> Operation {
    match method {
        "Cluster/Status" | "Routes/ListFilters" => Operation::ReadCluster,
        "Functions/List" | "Functions/Describe" | "Aliases/List" | "Apps/List" => Operation::ReadFunctions,
        "Routes/List" | "Routes/Describe" | "Hosts/List" => Operation::ReadRoutes,
        "Secrets/List" => Operation::ListSecrets,
        "Stores/Get" | "Stores/List" | "Stores/ListStores" => Operation::ReadStores,
        "Calls/List" | "Calls/ListDeadLetters" | "Calls/GetPaused" | "Calls/GetBacklog" => Operation::ListCalls,
        "Triggers/List" => Operation::ListTriggers,
        "Workflows/List" | "Workflows/ListRuns" => Operation::ListWorkflows,
        "Invocations/Invoke" | "Calls/Start" => Operation::CallFunction,
        "Calls/Describe" | "Calls/GetResult" | "Calls/GetRequest" | "Calls/Cancel" => Operation::AccessCall,
        "Triggers/RunSchedule" => Operation::RunSchedule,
        "Workflows/Start" | "Workflows/Describe" | "Workflows/Cancel" | "Workflows/Resume" | "Workflows/Signal" => {
            Operation::AccessRun
        }
        "Functions/Logs" => Operation::ReadLogs,
        "Functions/Deploy"
        | "Functions/Rollback"
        | "Functions/Publish"
        | "Functions/Unpublish"
        | "Functions/Remove"
        | "Apps/Release"
        | "Apps/Rollback"
        | "Apps/Forget"
        | "Aliases/Set"
        | "Aliases/Rollback"
        | "Aliases/Remove" => Operation::ChangeFunction,
        "Functions/Upload" | "Functions/FindMissing" | "Functions/DescribePlatform" => Operation::TransferCode,
        "Routes/Remove" => Operation::RemoveRoute,
        "Secrets/Set" | "Secrets/Remove" => Operation::ChangeSecret,
        "Stores/Set" | "Stores/Delete" => Operation::ChangeStore,
        "Calls/Redrive" | "Calls/Purge" | "Calls/SetPaused" => Operation::ChangeQueue,
        "Triggers/Set" | "Triggers/PauseSchedule" => Operation::ChangeTriggers,
        "Workflows/Set" | "Workflows/Remove" => Operation::ChangeWorkflow,
        "Calls/DescribeHeld" => Operation::CountHeld,
        "Routes/Set" => Operation::SetRoute,
        "Hosts/Grant" | "Hosts/Revoke" => Operation::GrantHost,
        "Calls/Release" => Operation::ReleaseHeld,
        "Cluster/Drain" | "Cluster/CheckNode" | "Cluster/Cordon" | "Cluster/RemoveNode" | "Cluster/ForceRemoveNode" => {
            Operation::ManageNodes
        }
        "Cluster/SetVoters" | "Cluster/Upgrade" | "Cluster/RotateKeys" => Operation::ChangeCluster,
        "Tokens/Create" | "Tokens/List" | "Tokens/Revoke" => Operation::ManageTokens,
        "Cluster/Audit" => Operation::ReadAuditLog,
        "Cluster/Backup" | "Cluster/BackupReadable" => Operation::BackUp,
        _ => panic!("{method} needs a row in the table of permissions"),
    }
}

pub(super) fn grpc_requests() -> Vec<TestRequest> {
    let files = FileDescriptorSet::decode(PUBLIC_DESCRIPTORS).unwrap().file;
    let messages: Vec<_> = files.iter().flat_map(|file| &file.message_type).collect();
    let mut requests = Vec::new();
    for service in files.iter().flat_map(|file| &file.service) {
        for method in &service.method {
            let name = format!("{}/{}", service.name(), method.name());
            let message = encode_message(&messages, method.input_type());
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            requests.push(TestRequest {
                operation: operation(&name),
                method: http::Method::POST,
                path: format!("/onrush.v1.{name}"),
                content_type: "application/grpc",
                body: [&[0][..], &length[..], &message[..]].concat(),
            });
        }
    }
    assert!(requests.len() > 60, "the descriptors lack services");
    requests
}

/// Sets the fields without which a request is refused as invalid.
fn encode_message(messages: &[&DescriptorProto], type_name: &str) -> Vec<u8> {
    let message = messages.iter().find(|message| type_name.rsplit('.').next() == Some(message.name())).unwrap();
    let mut encoded = Vec::new();
    for field in &message.field {
        let tag = field.number().cast_unsigned();
        let text = match (field.r#type(), field.name()) {
            (Type::Message, "spec" | "head" | "route" | "workflow" | "filter") => {
                bytes::encode(tag, &encode_message(messages, field.type_name()), &mut encoded);
                continue;
            }
            (_, "wanted" | "release") => {
                uint64::encode(tag, &1, &mut encoded);
                continue;
            }
            (Type::String, "namespace") => NAMESPACE,
            (Type::String, "name" | "function" | "workflow" | "store" | "key" | "node" | "value") => "hello",
            (Type::String, "id") => ID,
            (Type::String, "digest") => DIGEST,
            (Type::String, "to") => "1",
            (Type::String, "path") => "/",
            (Type::String, "allow") => "*:read",
            (Type::String, "steps") => r#"["hello"]"#,
            _ => continue,
        };
        string::encode(tag, &text.to_owned(), &mut encoded);
    }
    encoded
}
