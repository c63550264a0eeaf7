/**
 * This member's replica of the state. The log calls `apply` for each entry, which is a batch of commands, and
 * `snapshot` and `restore` for compaction. Entries and snapshots are stored formats: JSON, encrypted if the node has
 * `secrets`.
 *
 * Everything that `apply` does must be deterministic, and may depend only on the entry and the replica. That includes
 * the cache of results by id, which makes a repeated command take effect once.
 *
 * The user's `apply` may break that rule, or change between two runs. So the replica keeps digests of its state and
 * results. They are compared with those of the other members (`verifier.ts`), and during a replay with those of its own
 * earlier run (`expected`). A replica throws if continuing would make it diverge. Its host then stops, and the log is
 * kept.
 */

import { errorFields, errorText } from '../../../../core/errors/describe-error.ts'
import {
  ConfigurationError,
  FormatTooNewError,
  isRefusal,
  LimitExceededError,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { catchRejection } from '../../../../core/runtime/lifecycle/guarded-call.ts'
import { storedCanonicalJson } from '../../../../core/values/canonical-json.ts'
import type { StoredBackup } from '../backup.ts'
import { digestLength, digestOf } from '../digest.ts'
import { exactJson, guardStringify } from '../json.ts'
import { entryBytesMax, type Protocol, snapshotBytesMax } from '../protocol.ts'
import { type Checkpoint, Digests, differ } from './digests.ts'
import { ResultCache, type StoredResults } from './result-cache.ts'
import { restoreState, type StoredState, storeState } from './stored-state.ts'

export interface Definition {
  readonly kind: string
  readonly name: string
  /** For messages. */
  readonly subject: string
  readonly protocol: Protocol
  readonly version: number
  readonly idsMax: number
  /** As JSON. */
  readonly initial: string
  /** The backup that the group began with, as JSON. It replaces `initial`. */
  readonly restore?: string | undefined
  readonly apply: (state: never, command: never, entry: { readonly version: number }) => unknown
  /** Whether `apply` is the user's, so that members and replays must be compared. */
  readonly isVerified: boolean
}

export type CommandResult =
  | readonly ['done', result?: unknown]
  | readonly ['refused', reason: string, details: Record<string, unknown>]
  | readonly ['failed', error: string]
  | readonly ['reused']
  | readonly ['forgotten']

interface Head {
  readonly format: number
  readonly version: number
}

interface EntryHead extends Head {
  readonly tag: string
  /** The proposer's value applies, so that members with different settings evict the same ids. */
  readonly idsMax: number
  /** The digest of the first state. */
  readonly initial: string
  /** The first state itself, in an entry that may be the first and has room for it. */
  readonly first?: unknown
  /** The proposer has no running digest, so all members begin a new one with this entry. */
  readonly restartsDigest?: true
}

type Entry = readonly [
  head: EntryHead,
  commands: readonly (readonly [command: unknown, id?: string])[],
]
type Snapshot = readonly [
  head: Head & { readonly applied: number; readonly digest?: string },
  answers: StoredResults,
  state: StoredState,
]

const format = 1
/** Writing a larger snapshot blocks the event loop for about an election timeout. */
const largeSnapshotBytes = 32 * 2 ** 20
const encoder = new TextEncoder()
const decoder = new TextDecoder()

const sortedJson = (value: unknown): string => storedCanonicalJson('a value', value)

/** Sorting takes more stack than writing, and a command that throws here would stop the member at every start. */
function sortedOrAsGiven(command: unknown, json: string): string {
  try {
    return sortedJson(command)
  } catch {
    return json
  }
}

export class Replica {
  state: unknown
  /** The number of entries so far, the same on all members. */
  applied = 0
  /** The highest version of any of them. */
  version = 1
  /** The entry that this process waits for, and its answers as JSON once it is applied. */
  awaited: { readonly tag: string; answers?: readonly string[] } | undefined
  /** The size of the latest snapshot, whether or not it could be stored. */
  snapshotBytes = 0
  /** The size of the state as JSON, when it was last digested, stored or measured. */
  stateBytes = 0
  /** The value of `applied` at which `stateBytes` was last measured exactly. */
  private measuredAt = -1
  /** Why the state must not be used any more. */
  failure: Error | undefined
  readonly digests: Digests
  /** What an earlier run computed at positions that this one has not reached. */
  private expected: readonly Checkpoint[]
  private readonly node: HoldfastNode
  private readonly definition: Definition
  /** The digest of the first state. */
  private readonly initial: string
  private answers = new ResultCache()

  constructor(node: HoldfastNode, definition: Definition, expected: readonly Checkpoint[]) {
    this.node = node
    this.definition = definition
    this.state = JSON.parse(definition.initial)
    this.initial = digestOf(node, definition.restore ?? definition.initial)
    this.expected = expected
    this.digests = new Digests({
      digest: (text) => digestOf(node, text),
      stateText: () => this.comparableState(),
    })
    if (definition.restore === undefined) return
    const { version, state, marks, ids } = JSON.parse(definition.restore)
    this.state = restoreState([state, marks])
    this.answers = new ResultCache(ids)
    this.version = version
  }

  /** Whether it has not yet caught up with its earlier run, and so may still turn out to differ from it. */
  get isReplaying(): boolean {
    return this.expected.length > 0
  }

  /** @param commands each with its id, as JSON. */
  encodeEntry(tag: string, commands: readonly string[]): Uint8Array {
    const { version, idsMax, initial, restore, protocol, isVerified } = this.definition
    const list = commands.join()
    const hasFirst =
      this.applied === 0 &&
      restore === undefined &&
      encoder.encode(initial + list).length <= entryBytesMax[protocol.protocol]
    const first: unknown = hasFirst ? JSON.parse(initial) : undefined
    const restartsDigest = (isVerified && this.digests.results === undefined) || undefined
    const head = JSON.stringify({
      format,
      version,
      tag,
      idsMax,
      initial: this.initial,
      first,
      restartsDigest,
    })
    return this.encode('entry', `[${head},[${list}]]`)
  }

  apply(entry: Uint8Array): void {
    const [head, commands] = this.decode<Entry>('entry', entry)
    const { version, tag, idsMax, initial, first } = head
    if (this.applied === 0 && initial !== this.initial) this.adoptInitialState(first)
    // Only new results go into the digest. Cached ones do not, because the wording of refusals can decide which results
    // a member has evicted.
    const computed: string[] = []
    const results = commands.map(([command, id]) => {
      const run = (): string => {
        const result = this.runToJson(command, version)
        computed.push(result)
        return result
      }
      return id === undefined ? run() : this.runOnce(command, id, run)
    })
    this.answers.trim(idsMax)
    this.applied += 1
    if (head.restartsDigest) this.digests.results = ''
    if (this.definition.isVerified) this.verifyReplay(computed)
    if (this.awaited?.tag === tag) this.awaited.answers = results
  }

  /** @throws {UnavailableError} the state is no JSON, or too large. The host keeps its log, so a later command can repair the state. */
  snapshot(): Uint8Array {
    // A snapshot would make a divergence permanent, and could pass it on to other members.
    if (this.failure !== undefined || this.isReplaying)
      throw new UnavailableError(`the state of ${this.definition.subject} is not verified`)
    const digest = this.definition.isVerified ? this.digests.results : undefined
    const head = JSON.stringify({ format, version: this.version, applied: this.applied, digest })
    const { name, subject, protocol, isVerified } = this.definition
    const bytesMax = snapshotBytesMax[protocol.protocol]
    try {
      const results = JSON.stringify(this.answers.toStored())
      const bytes = this.encode('snapshot', `[${head},${results},${this.stateText()}]`)
      const sizeBytes = bytes.length
      this.snapshotBytes = sizeBytes
      if (sizeBytes > bytesMax)
        throw new LimitExceededError(`it has ${sizeBytes} bytes; expected at most ${bytesMax}`)
      if (isVerified && sizeBytes > largeSnapshotBytes)
        this.node.observer.event('consensusStateLarge', { name, sizeBytes })
      return bytes
    } catch (cause) {
      this.node.observer.event('consensusStateNotJson', { name, ...errorFields(cause) })
      throw new UnavailableError(`the state of ${subject} cannot be stored`, { cause })
    }
  }

  restore(snapshot: Uint8Array): void {
    this.snapshotBytes = snapshot.length
    const [{ applied, digest }, results, state] = this.decode<Snapshot>('snapshot', snapshot)
    this.state = restoreState(state)
    this.applied = applied
    this.answers = new ResultCache(results)
    this.expected = this.expected.filter((checkpoint) => checkpoint.applied > applied)
    if (this.definition.isVerified) this.digests.reset(applied, digest)
  }

  /** @throws {InvalidArgumentError} the state is no JSON. */
  backup(): StoredBackup {
    const [state, marks] = JSON.parse(this.stateText())
    const { version, applied } = this
    const checksum =
      marks.length > 0 ? { checksum: digestOf(this.node, JSON.stringify(state)) } : {}
    return { format: 1, version, applied, state, marks, ...checksum, ids: this.answers.toStored() }
  }

  /** @returns the current `stateBytes`. */
  measureState(): number {
    if (this.measuredAt !== this.applied) this.comparableState()
    return this.stateBytes
  }

  hasRun(id: string): boolean {
    return this.answers.has(id)
  }

  private stateText(): string {
    const subject = `the state of ${this.definition.subject}`
    const text = guardStringify(subject, () => storeState(subject, this.state))
    // A measurement of this position stays, because this text also has the marks.
    if (this.measuredAt !== this.applied) this.stateBytes = Buffer.byteLength(text)
    return text
  }

  /**
   * Only values count, and not which objects are shared: a constant that `apply` puts into the state is one object on a member
   * that has replayed the log, and two on one that has restored a snapshot. The next snapshot reports a state that is no JSON.
   */
  private comparableState(): string | undefined {
    this.measuredAt = this.applied
    try {
      const text = JSON.stringify(this.state)
      this.stateBytes = Buffer.byteLength(text)
      return text
    } catch {
      return undefined
    }
  }

  /** Adds the entry to the digests, and compares them with those of the earlier run if it has a checkpoint here. */
  private verifyReplay(results: readonly string[]): void {
    const { applied } = this
    const earlier = this.expected[0]?.applied === applied ? this.expected[0] : undefined
    const checkpoint = this.digests.add(applied, results, earlier?.state !== undefined)
    if (earlier === undefined) return
    this.expected = this.expected.slice(1)
    if (!differ(checkpoint, earlier)) return
    this.failure = new ConfigurationError(
      `apply of ${this.definition.subject} has changed, or is not deterministic: the first ${applied} entries of the log now give another state or other results. The log is intact. Start the previous code, or increase version and let apply(state, command, { version }) keep the old behaviour for older versions`,
      { details: { applied, diverged: true } },
    )
    throw this.failure
  }

  /**
   * The first entry's proposer has another text of `initial` than this member. If only the order of properties differs,
   * all members take the proposer's, because `apply` can see that order.
   */
  private adoptInitialState(first: unknown): void {
    if (first === undefined || sortedJson(first) !== sortedJson(this.state)) {
      throw new ConfigurationError(
        `initial of ${this.definition.subject} has changed; expected the state that the group began with`,
      )
    }
    this.state = first
  }

  /**
   * Runs a command unless its id has run. The fingerprints detect an id that is reused for another command; the sorted
   * one accepts the same command with its properties in another order.
   */
  private runOnce(command: unknown, id: string, run: () => string): string {
    const fingerprintOf = (text: string): string =>
      text.length < digestLength ? text : digestOf(this.node, text)
    const json = JSON.stringify(command)
    const sorted = json.includes('{') ? sortedOrAsGiven(command, json) : json
    const fingerprint = fingerprintOf(json)
    const sortedFingerprint = sorted === json ? fingerprint : fingerprintOf(sorted)
    return this.answers.runOnce(id, fingerprint, sortedFingerprint, run)
  }

  /** A command that throws does so on all members, so stopping at it would stop the group permanently. */
  private runToJson(command: unknown, version: number): string {
    try {
      return exactJson('its result', this.runCommand(command, version))
    } catch (error) {
      return JSON.stringify(['failed', errorText(error)])
    }
  }

  private runCommand(command: unknown, version: number): CommandResult {
    let result: unknown
    try {
      result = this.definition.apply(this.state as never, command as never, { version })
    } catch (error) {
      if (!isRefusal(error)) throw error
      result = error
    }
    // The answer says that a promise is no JSON.
    catchRejection(result, () => {})
    if (isRefusal(result)) return ['refused', result.message, result.details]
    return result === undefined ? ['done'] : ['done', result]
  }

  private encode(what: string, json: string): Uint8Array {
    const { kind, name } = this.definition
    return encoder.encode(this.node.encryption.encrypt(json, [kind, name, what]))
  }

  private decode<Stored extends Entry | Snapshot>(what: string, bytes: Uint8Array): Stored {
    const { kind, name, subject, version } = this.definition
    const stored: Stored = JSON.parse(
      this.node.encryption.decrypt(decoder.decode(bytes), [kind, name, what]),
    )
    const [head] = stored
    if (head.format > format || head.version > version) {
      throw new FormatTooNewError(
        `${subject} has reached version ${head.version} in format ${head.format}; this process knows version ${version} in format ${format}`,
      )
    }
    this.version = Math.max(this.version, head.version)
    return stored
  }
}
