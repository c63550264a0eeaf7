/**
 * This member's replica of the state, with the results of the latest ids. Log entries and snapshots are stored formats: JSON,
 * encrypted if the node has `secrets`.
 *
 * A replica throws if continuing would make it diverge from the others. Its host then stops, and the log is kept.
 */

import { errorFields, errorText } from '../../../errors/describe-error.ts'
import {
  ConfigurationError,
  FormatTooNewError,
  isRefusal,
  UnavailableError,
} from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { canonicalJson } from '../../../primitives/canonical-json.ts'
import { catchRejection } from '../../../runtime/lifecycle/guarded-call.ts'
import { exactJson, guardStringify } from '../json.ts'
import { entryBytesMax, type Protocol } from '../protocol.ts'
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
  readonly apply: (state: never, command: never) => unknown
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
}

type Entry = readonly [
  head: EntryHead,
  commands: readonly (readonly [command: unknown, id?: string])[],
]
type Snapshot = readonly [
  head: Head & { readonly applied: number },
  answers: StoredResults,
  state: StoredState,
]

const format = 1
const digestLength = 16
const digestKey = new Uint8Array(32)
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()]

/** Detects accidental differences between texts. It is not a security measure. */
export function digestOf({ runtime }: HoldfastNode, text: string): string {
  return runtime.cryptography.hmac(digestKey, text).slice(0, digestLength)
}

const sortedJson = (value: unknown): string => canonicalJson('a value', value, Infinity)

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
  private readonly node: HoldfastNode
  private readonly definition: Definition
  private readonly initial: string
  private answers = new ResultCache()

  constructor(node: HoldfastNode, definition: Definition) {
    this.node = node
    this.definition = definition
    this.state = JSON.parse(definition.initial)
    this.initial = digestOf(node, definition.initial)
  }

  /** @param commands each with its id, as JSON. */
  encodeEntry(tag: string, commands: readonly string[]): Uint8Array {
    const { version, idsMax, initial, protocol } = this.definition
    const list = commands.join()
    const hasFirst =
      this.applied === 0 &&
      encoder.encode(initial + list).length <= entryBytesMax[protocol.protocol]
    const first: unknown = hasFirst ? JSON.parse(initial) : undefined
    const head = JSON.stringify({ format, version, tag, idsMax, initial: this.initial, first })
    return this.encode('entry', `[${head},[${list}]]`)
  }

  apply(entry: Uint8Array): void {
    const [{ tag, idsMax, initial, first }, commands] = this.decode<Entry>('entry', entry)
    if (this.applied === 0 && initial !== this.initial) this.adoptInitialState(first)
    const results = commands.map(([command, id]) =>
      id === undefined ? this.runToJson(command) : this.runOnce(command, id),
    )
    this.answers.trim(idsMax)
    this.applied += 1
    if (this.awaited?.tag === tag) this.awaited.answers = results
  }

  /** @throws {UnavailableError} the state is no JSON. The host keeps its log, so a later command can repair the state. */
  snapshot(): Uint8Array {
    const head = JSON.stringify({ format, version: this.version, applied: this.applied })
    const subject = `the state of ${this.definition.subject}`
    let state: string
    try {
      state = guardStringify(subject, () => storeState(subject, this.state))
    } catch (cause) {
      const { name } = this.definition
      this.node.observer.event('consensusStateNotJson', { name, ...errorFields(cause) })
      throw new UnavailableError(`${subject} cannot be stored`, { cause })
    }
    return this.encode('snapshot', `[${head},${JSON.stringify(this.answers.toStored())},${state}]`)
  }

  restore(snapshot: Uint8Array): void {
    const [{ applied }, results, state] = this.decode<Snapshot>('snapshot', snapshot)
    this.state = restoreState(state)
    this.applied = applied
    this.answers = new ResultCache(results)
  }

  /** `apply` can see the order of properties, so all members take the order that the log has. */
  private adoptInitialState(first: unknown): void {
    if (first === undefined || sortedJson(first) !== sortedJson(this.state)) {
      throw new ConfigurationError(
        `initial of ${this.definition.subject} has changed; expected the state that the group began with`,
      )
    }
    this.state = first
  }

  private runOnce(command: unknown, id: string): string {
    const fingerprintOf = (text: string): string =>
      text.length < digestLength ? text : digestOf(this.node, text)
    const json = JSON.stringify(command)
    const sorted = json.includes('{') ? sortedOrAsGiven(command, json) : json
    const fingerprint = fingerprintOf(json)
    const sortedFingerprint = sorted === json ? fingerprint : fingerprintOf(sorted)
    return this.answers.runOnce(id, fingerprint, sortedFingerprint, () => this.runToJson(command))
  }

  /** A command that throws does so on all members, so stopping at it would stop the group permanently. */
  private runToJson(command: unknown): string {
    try {
      return exactJson('its result', this.runCommand(command))
    } catch (error) {
      return JSON.stringify(['failed', errorText(error)])
    }
  }

  private runCommand(command: unknown): CommandResult {
    let result: unknown
    try {
      result = this.definition.apply(this.state as never, command as never)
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
