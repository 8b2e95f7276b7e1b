use onrush_kv::fake::FakeKeyValueStore;

use super::*;

fn bucket() -> Bucket {
    let store = StoreName::new("shop".parse().unwrap(), "sessions".parse().unwrap());
    Bucket::new(Arc::new(FakeKeyValueStore::default()), store)
}

#[tokio::test]
async fn each_kind_of_cursor_continues_a_list() {
    let bucket = bucket();
    let names: Vec<_> = (0..2_500).map(|number| format!("{number:04}")).collect();
    bucket.clone().set_many(names.iter().map(|name| (name.clone(), vec![1])).collect()).await.unwrap();
    assert_eq!(bucket.clone().list_all().await.unwrap(), names);

    let mut listed = Vec::new();
    let mut cursor = Some(0);
    while cursor.is_some() {
        let page = bucket.clone().list_numbered(cursor).await.unwrap();
        listed.extend(page.keys);
        cursor = page.cursor;
    }
    assert_eq!(listed, names);

    let mut listed = Vec::new();
    let mut cursor = None;
    loop {
        let page = bucket.clone().list(cursor).await.unwrap();
        listed.extend(page.keys);
        cursor = page.cursor;
        if cursor.is_none() {
            break;
        }
    }
    assert_eq!(listed, names);

    bucket.clone().delete_many(names).await.unwrap();
    assert_eq!(bucket.list_all().await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn the_sizes_of_values_and_results_are_limited() {
    let bucket = bucket();
    let error = bucket.clone().set("a".to_owned(), vec![0; MAX_VALUE_BYTES + 1]).await.unwrap_err();
    assert_eq!(error.code(), Code::TooLarge);
    assert!(!bucket.clone().exists("a".to_owned()).await.unwrap());

    let names: Vec<_> = (0..=MAX_RESULT_BYTES / MAX_VALUE_BYTES).map(|number| number.to_string()).collect();
    for name in &names {
        bucket.clone().set(name.clone(), vec![0; MAX_VALUE_BYTES]).await.unwrap();
    }
    let error = bucket.clone().get_many(names.clone()).await.unwrap_err();
    assert_eq!(error.code(), Code::TooLarge, "{error}");
    let values = bucket.get_many(names[1..].to_vec()).await.unwrap();
    assert!(values.iter().all(|(_, value)| value.as_ref().is_some_and(|value| value.len() == MAX_VALUE_BYTES)));
}

#[tokio::test]
async fn a_missing_key_has_no_value() {
    let bucket = bucket();
    bucket.clone().set("a".to_owned(), vec![1]).await.unwrap();
    let values = bucket.clone().get_many(vec!["b".to_owned(), "a".to_owned()]).await.unwrap();
    assert_eq!(values, [("b".to_owned(), None), ("a".to_owned(), Some(vec![1]))]);
    assert_eq!(bucket.clone().get("b".to_owned()).await.unwrap(), None);
    assert_eq!(bucket.get(String::new()).await.unwrap_err().code(), Code::BadRequest);
}

#[tokio::test]
async fn an_unsigned_increment_that_fails_changes_nothing() {
    let bucket = bucket();
    let key = || "a".to_owned();
    bucket.clone().increment(key(), -5).await.unwrap();
    let before = bucket.read(&parse_key("a").unwrap()).await.unwrap();
    for amount in [4, u64::MAX] {
        assert_eq!(bucket.clone().increment_unsigned(key(), amount).await.unwrap_err().code(), Code::BadRequest);
        assert_eq!(bucket.read(&parse_key("a").unwrap()).await.unwrap(), before);
    }
    assert_eq!(bucket.increment_unsigned(key(), 5).await, Ok(0));
}
