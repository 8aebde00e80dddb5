// The newest records of a stream. DynamoDB reads a shard only forwards, so a header of Quorate's own asks for an
// iterator shortly before its end.

export const RECORDS_MAX = 50;
export const SHARDS_MAX = 32;
/** Calls of up to 1,000 records for one shard in one round. If these are not enough, the follower skips to its newest. */
const CALLS_MAX = 3;
const NEWEST = { "x-quorate-records-back": String(RECORDS_MAX) };
const PAGE_RECORDS = 1000;
const SMALL_PAGE_BYTES = 100_000;

const isOpen = (shard) => !shard.SequenceNumberRange?.EndingSequenceNumber;

function newestFirst({ dynamodb: a }, { dynamodb: b }) {
  return (
    b.ApproximateCreationDateTime - a.ApproximateCreationDateTime ||
    Number(BigInt(b.SequenceNumber) - BigInt(a.SequenceNumber))
  );
}

export class Follower {
  records = [];
  unreadShards = 0;
  /** By shard: its iterator; undefined before the first read, and null after the last. */
  #iterators = new Map();
  #chosen = [];
  /** The shards that have records, but whose newest the router has not found. */
  #missed = new Set();

  /** `streams(operation, request, options)` makes a call. */
  constructor(streams, StreamArn) {
    Object.assign(this, { streams, StreamArn });
  }

  /** Read what has come since the last round, and return `{records, hasMissed, unreadShards}`. */
  async poll(options) {
    if (!this.#chosen.length) this.#chosen = await this.#chooseShards(options);
    const shards = this.#chosen.filter(({ ShardId }) => this.#iterators.get(ShardId) !== null);
    const outcomes = await Promise.allSettled(shards.map((shard) => this.#read(shard, options)));
    const failed = outcomes.find(({ status }) => status === "rejected");
    if (failed) throw failed.reason;
    const { records, unreadShards } = this;
    return { records, hasMissed: this.#missed.size > 0, unreadShards };
  }

  async #chooseShards(options) {
    const shards = [];
    let ExclusiveStartShardId;
    do {
      const { StreamDescription } = await this.streams(
        "DescribeStream",
        { StreamArn: this.StreamArn, ExclusiveStartShardId },
        options,
      );
      shards.push(...StreamDescription.Shards);
      ExclusiveStartShardId = StreamDescription.LastEvaluatedShardId;
    } while (ExclusiveStartShardId);
    const open = shards.filter(isOpen);
    this.unreadShards = Math.max(0, open.length - SHARDS_MAX);
    return [...open, ...shards.filter((shard) => !isOpen(shard)).reverse()].slice(0, SHARDS_MAX);
  }

  async #iterator(ShardId, ShardIteratorType, options) {
    return (await this.streams("GetShardIterator", { StreamArn: this.StreamArn, ShardId, ShardIteratorType }, options))
      .ShardIterator;
  }

  /** Read on for at most `callsMax` calls, or until there are `enough` records. Returns the newest of those read. */
  async #readOn(ShardIterator, callsMax, enough, options) {
    let found = [];
    let isAtEnd = false;
    for (let calls = 0; calls < callsMax && found.length < enough && !isAtEnd; calls++) {
      const page = await this.streams("GetRecords", { ShardIterator }, options);
      found = [...found, ...page.Records].slice(-RECORDS_MAX);
      ShardIterator = page.NextShardIterator ?? null;
      // A page also ends at 1 MB, so only a small one has reached the end of a busy shard.
      const bytes = page.Records.reduce((sum, record) => sum + record.dynamodb.SizeBytes, 0);
      isAtEnd = !ShardIterator || (page.Records.length < PAGE_RECORDS && bytes < SMALL_PAGE_BYTES);
    }
    return { found, ShardIterator, isAtEnd };
  }

  async #readNewest(ShardId, options) {
    // A proxy may drop the header. The shard must not pass for an empty one then.
    const ShardIterator = await this.#iterator(ShardId, "TRIM_HORIZON", options);
    const { Records } = await this.streams("GetRecords", { ShardIterator, Limit: 1 }, options);
    if (Records.length) this.#missed.add(ShardId);
    const nearEnd = await this.#iterator(ShardId, "LATEST", { ...options, headers: NEWEST });
    return this.#readOn(nearEnd, RECORDS_MAX, RECORDS_MAX, options);
  }

  async #read(shard, options) {
    const { ShardId } = shard;
    const last = this.#iterators.get(ShardId);
    const since = last && (await this.#readOn(last, CALLS_MAX, Infinity, options).catch((error) => {
      // After a long pause the shard is read anew.
      if (!/^(ExpiredIterator|TrimmedDataAccess)/.test(error.code)) throw error;
    }));
    const { found, ShardIterator } = since?.isAtEnd ? since : await this.#readNewest(ShardId, options);
    if (found.length) this.#missed.delete(ShardId);
    this.#iterators.set(ShardId, ShardIterator);
    if (!ShardIterator && isOpen(shard)) this.#chosen = []; // it has closed, so it has children
    const byId = new Map([...this.records, ...found].map((record) => [record.eventID, record]));
    this.records = [...byId.values()].sort(newestFirst).slice(0, RECORDS_MAX);
  }
}
