// A store as an R2 bucket.

import { AWKWARD_KEYS, equal, fails, invalid, streamOf } from "./support.js";

const ABC_MD5 = "900150983cd24fb0d6963f7d28e17f72";
const ABC_SHA1 = "a9993e364706816aba3e25717850c26c9cd0d89d";
const ABC_SHA256 = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";

/** @param {import("./support.js").Env} env */
export const objectTests = ({ MY_DATA_BUCKET: bucket }) => ({
  async "put, head, get and list describe an object alike"() {
    const httpMetadata = { contentType: "text/csv", contentDisposition: "attachment", cacheControl: "max-age=5" };
    const stored = await bucket.put("shared.txt", streamOf("a", "bc"), { httpMetadata });
    const { objects } = await bucket.list({ prefix: "shared", include: ["httpMetadata"] });
    for (const object of [stored, await bucket.head("shared.txt"), await bucket.get("shared.txt"), objects[0]]) {
      equal([object?.key, object?.size, object?.httpEtag], ["shared.txt", 3, `"${ABC_SHA256}"`]);
      equal([object?.httpMetadata, object?.range], [httpMetadata, undefined]);
      equal(Math.abs(Number(object?.uploaded) - Date.now()) < 60_000, true);
    }
    const headers = new Headers();
    stored.writeHttpMetadata(headers);
    equal([...headers.values()], ["max-age=5", "attachment", "text/csv"]);
    equal((await bucket.put("copy", "ü", { httpMetadata: headers })).size, 2);
    equal((await bucket.head("copy"))?.httpMetadata, httpMetadata);
  },

  async "a large object is copied as a stream"() {
    const first = await bucket.put("large", new Uint8Array(3_000_000).fill(7));
    const second = await bucket.put("large-copy", (await bucket.get("large"))?.body ?? null);
    equal([second.size, second.etag], [3_000_000, first.etag]);
  },

  async "a body is the object as it was, whatever its size and its reader"() {
    for (const length of [40, 40_000, 1_100_000]) {
      const text = `${"é".padEnd(length / 2, "a")}€`.padEnd(length, "b");
      await bucket.put("replaced", `\ufeff${text}`);
      const [whole, streamed, cancelled, part] = await Promise.all(
        [{}, {}, {}, { range: { offset: 5 } }].map((options) => bucket.get("replaced", options)),
      );
      await bucket.delete("replaced");
      equal([(await whole?.text()) === text, whole?.bodyUsed], [true, true]);
      equal((await new Response(streamed?.body).text()) === text, true);
      equal((await (await part?.blob())?.text()) === text.slice(1), true);
      await cancelled?.body.cancel();
      for (const used of [whole, streamed, cancelled]) await fails(() => used?.text(), "");
    }
  },

  async "encoded content is returned as it was stored"() {
    await bucket.put("encoded", "not really gzip", { httpMetadata: { contentEncoding: "gzip" } });
    const object = await bucket.get("encoded");
    equal([object?.httpMetadata.contentEncoding, await object?.text()], ["gzip", "not really gzip"]);
  },

  async "empty and missing objects differ"() {
    await bucket.put("empty", null);
    const object = await bucket.get("empty");
    equal([object?.size, await object?.text()], [0, ""]);
    await bucket.delete(["empty", "missing"]);
    equal([await bucket.get("empty"), await bucket.head("empty")], [null, null]);
  },

  async "a range selects a part, and keeps the size"() {
    await bucket.put("digits", "0123456789");
    const read = async (/** @type {R2Range | Headers} */ range) => {
      const object = await bucket.get("digits", { range });
      return [await object?.text(), object?.size, object?.range?.offset, object?.range?.length];
    };
    equal(await read({ offset: 2, length: 3 }), ["234", 10, 2, 3]);
    equal(await read({ offset: 8 }), ["89", 10, 8, 2]);
    equal(await read({ suffix: 1 }), ["9", 10, 9, 1]);
    equal(await read(new Headers({ range: "bytes=7-99" })), ["789", 10, 7, 3]);
    equal(await read(new Headers({ range: "bytes=7-", "if-range": '"old"' })), ["0123456789", 10, 0, 10]);
    equal(await read(new Headers()), ["0123456789", 10, undefined, undefined]);
    await fails(() => read({ offset: 10 }), "outside the object");
    await fails(() => read({ offset: -1 }), "invalid range");
  },

  async "a read whose condition fails has no body"() {
    const { etag, httpEtag } = await bucket.put("read-if", "abc");
    const hasBody = async (/** @type {R2Conditional | Headers} */ onlyIf) => {
      const object = await bucket.get("read-if", { onlyIf });
      equal(object?.size, 3);
      return "body" in Object(object);
    };
    equal([await hasBody({ etagMatches: etag }), await hasBody({ etagMatches: "other" })], [true, false]);
    equal(await hasBody({ etagDoesNotMatch: httpEtag }), false);
    equal(await hasBody(new Headers({ "if-none-match": `W/${httpEtag}` })), false);
    const past = new Date(1000);
    equal([await hasBody({ uploadedAfter: past }), await hasBody({ uploadedBefore: past })], [true, false]);
  },

  async "a write whose condition fails returns null"() {
    const create = () => bucket.put("write-if", "abc", { onlyIf: { etagDoesNotMatch: "*" } });
    equal((await Promise.all([create(), create(), create()])).filter(Boolean).length, 1);
    equal(await bucket.put("write-if", streamOf("x"), { onlyIf: { etagMatches: "other" } }), null);
    equal((await bucket.put("write-if", "x", { onlyIf: { etagMatches: ABC_SHA256 } }))?.size, 1);
  },

  async "checksums are verified"() {
    const { checksums } = await bucket.put("sum", "abc", { md5: ABC_MD5, sha1: ABC_SHA1, sha256: ABC_SHA256 });
    await bucket.put("sum", "abc", { sha256: checksums.sha256 });
    for (const checksum of [{ md5: ABC_MD5 }, { sha1: ABC_SHA1 }, { sha512: new Uint8Array(64) }]) {
      await fails(() => bucket.put("sum", "abd", checksum), "bad_request");
    }
    equal(await (await bucket.get("sum"))?.text(), "abc");
  },

  async "awkward keys are kept"() {
    for (const key of AWKWARD_KEYS) await bucket.put(`k/${key}`, key);
    const { objects } = await bucket.list({ prefix: "k/" });
    equal(await Promise.all(objects.map(async ({ key }) => (await bucket.get(key))?.text())), AWKWARD_KEYS);
  },

  async "each folder is listed once, with any page size"() {
    const long = "l".repeat(1020);
    const keys = ["a", "b/1", "b/2/3", "b/\u{10ffff}1", "b/\u{10ffff}2", "b0", "c/", "c/1", `${long}/1`, `${long}/2`];
    for (const key of keys) await bucket.put(`t/${key}`, "");
    for (const limit of [1, 2, 5, 1000]) {
      const pages = await listPages(bucket, { prefix: "t/", delimiter: "/", limit });
      equal(pages.flat(), ["t/a", "t/b/", "t/b0", "t/c/", `t/${long}/`]);
      equal(pages.length, Math.ceil(5 / limit));
    }
    equal(await listPages(bucket, { prefix: "t/b/", startAfter: "t/b/\u{10ffff}1" }), [["t/b/\u{10ffff}2"]]);
  },

  async "what cannot be honoured is refused"() {
    const put = (/** @type {unknown} */ options) => bucket.put("refused", "", invalid(options));
    await fails(() => put({ customMetadata: { a: "x".repeat(2048) } }), "invalid custom-metadata");
    await fails(() => put({ httpMetadata: { cacheExpiry: new Date() } }), "does not support the option cacheExpiry");
    await fails(() => put({ httpMetadata: { contentLanguage: "de" } }), "contentLanguage");
    await fails(() => put({ onlyIf: { uploadedAfter: new Date() } }), "does not support uploadedAfter");
    await fails(() => put({ onlyIf: { uploadedBefore: new Date(Number.NaN) } }), "invalid uploadedBefore");
    await fails(() => put({ storageClass: "InfrequentAccess" }), "does not support the storageClass");
    equal(await bucket.head("refused"), null);
    await put({ customMetadata: {}, storageClass: "Standard" });
    await fails(() => bucket.head("k".repeat(1025)), "bad_request: invalid key");
    await fails(() => bucket.createSignedUrl("refused", { expiresIn: 1e9 }), "bad_request");
  },

  async "custom metadata comes back with the object, until that is replaced"() {
    const customMetadata = { Owner: "Zoë 山田 🙂", "two words": 'a\n"b"' };
    equal((await bucket.put("custom/a", "a", { customMetadata })).customMetadata, customMetadata);
    equal((await bucket.get("custom/a"))?.customMetadata, customMetadata);
    const { objects } = await bucket.list({ prefix: "custom/", include: ["customMetadata"] });
    equal(objects[0].customMetadata, customMetadata);
    await bucket.put("custom/a", "b");
    equal((await bucket.head("custom/a"))?.customMetadata, {});
  },

  async "a multipart upload joins its parts in their order, and is invisible until then"() {
    const metadata = { httpMetadata: { contentType: "a/b", cacheControl: "max-age=5" }, customMetadata: { by: "Ada" } };
    const { uploadId } = await bucket.createMultipartUpload("joined", metadata);
    const upload = bucket.resumeMultipartUpload("joined", uploadId);
    const replaced = await upload.uploadPart(2, "x");
    const parts = [await upload.uploadPart(10, streamOf("b", "c")), await upload.uploadPart(2, "a")];
    await upload.uploadPart(3, "unused");
    for (const options of [{}, { delimiter: "/" }, { prefix: ".", limit: 1 }]) {
      const names = (await listPages(bucket, options)).flat();
      equal([await bucket.head("joined"), names.some((name) => name.startsWith(".multipart"))], [null, false]);
    }

    await fails(() => upload.complete([]), "at least one");
    await fails(() => upload.complete([replaced]), "part 2 was not uploaded");
    await fails(() => upload.complete([parts[0], parts[0]]), "part 10");
    await fails(() => upload.uploadPart(0, "a"), "invalid partNumber");
    await fails(() => bucket.resumeMultipartUpload("other", uploadId).complete(parts), "has no upload");
    equal((await upload.complete(parts)).etag, ABC_SHA256);
    const joined = await bucket.head("joined");
    equal({ httpMetadata: joined?.httpMetadata, customMetadata: joined?.customMetadata }, metadata);
    await fails(() => upload.uploadPart(1, "late"), "has no upload");

    const aborted = await bucket.createMultipartUpload("joined");
    await aborted.uploadPart(1, "a");
    await aborted.abort();
    equal([(await bucket.list({ prefix: ".multipart/" })).objects, (await bucket.head("joined"))?.size], [[], 3]);
  },

  async "the headers of a client do not make an upload fail"() {
    const httpMetadata = new Headers({ "content-type": "text/css", "content-language": "de", expires: "0" });
    equal((await bucket.put("from-client", "a", { httpMetadata }))?.httpMetadata.contentType, "text/css");
  },

  async "a file name need not be Latin-1"() {
    for (const contentDisposition of ['attachment; filename="請求書.pdf"', 'attachment; filename="é.pdf"']) {
      await bucket.put("named", "a", { httpMetadata: { contentDisposition } });
      equal((await bucket.head("named"))?.httpMetadata.contentDisposition, contentDisposition);
    }
  },

  async "hundreds of unread bodies do not end the call"() {
    await Promise.all([bucket.put("unread/small", "abc"), bucket.put("unread/large", new Uint8Array(100_000))]);
    const url = `${process.env.ONRUSH_STATE_URL}/objects/my-data/unread%2F`;
    const [large, held] = [await fetch(`${url}large`), await bucket.get("unread/large")];
    const responses = await Promise.all(Array.from({ length: 350 }, () => fetch(`${url}small`)));
    equal(new Set(await Promise.all(responses.map((response) => response.text()))), ["abc"]);
    equal((await held?.text())?.length, 100_000);
    // Only the snapshot engine has so few handles.
    if ("Deno" in globalThis) equal((await large.text()).length, 100_000);
    else await fails(() => large.text(), "open and unread");

    // Each upload waits for its turn while its source is open. The condition saves the writes.
    const copy = async () => {
      const source = await bucket.get("unread/large");
      return bucket.put("unread/small", source?.body ?? null, { onlyIf: { etagDoesNotMatch: "*" } });
    };
    equal(new Set(await Promise.all(Array.from({ length: 290 }, copy))), [null]);
  },
});

/**
 * The sorted keys and folders of each page.
 * @param {R2Bucket} bucket
 * @param {R2ListOptions} options
 * @returns {Promise<string[][]>}
 */
async function listPages(bucket, options) {
  const { objects, delimitedPrefixes, truncated, cursor } = await bucket.list(options);
  const names = [...objects.map((object) => object.key), ...delimitedPrefixes].sort();
  return truncated ? [names, ...(await listPages(bucket, { ...options, cursor }))] : [names];
}
