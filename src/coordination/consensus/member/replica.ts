/**
 * A replica: this member's copy of the state, with the answers to the latest ids. Entries of the log and snapshots are
 * formats: JSON, encrypted if the node has `secrets`.
 *
 * A replica throws where it could only go on differently from the others. Its host then stops, and the log stays.
 */

import { errorText } from '../../../errors/describe-error.ts'
import { ConfigurationError, FormatTooNewError, isRefusal } from '../../../errors.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { catchRejection } from '../../../runtime/lifecycle/guarded-call.ts'
import { exactJson, written } from '../json.ts'
import type { Protocol } from '../protocol.ts'
import { Answers, type StoredAnswers } from './answers.ts'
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

export type Answer =
  | readonly ['done', result?: unknown]
  | readonly ['refused', reason: string, details: Record<string, unknown>]
  | readonly ['failed', error: string]
  | readonly ['reused']
  | readonly ['forgotten']

interface Head {
  readonly format: number
  readonly version: number
}

/** The proposer's `idsMax` counts, so members that differ in it forget the same ids. */
type Entry = readonly [
  head: Head & { readonly tag: string; readonly idsMax: number; readonly initial: string },
  commands: readonly (readonly [command: unknown, id?: string])[],
]
type Snapshot = readonly [
  head: Head & { readonly applied: number },
  answers: StoredAnswers,
  state: StoredState,
]

const format = 1
const digestLength = 16
const digestKey = new Uint8Array(32)
const [encoder, decoder] = [new TextEncoder(), new TextDecoder()]

/** Tells texts apart that differ by mistake. It keeps no secret. */
export function digestOf({ runtime }: HoldfastNode, text: string): string {
  return runtime.cryptography.hmac(digestKey, text).slice(0, digestLength)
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
  private answers = new Answers()

  constructor(node: HoldfastNode, definition: Definition) {
    this.node = node
    this.definition = definition
    this.state = JSON.parse(definition.initial)
    this.initial = digestOf(node, definition.initial)
  }

  /** @param commands each with its id, as JSON. */
  entryOf(tag: string, commands: readonly string[]): Uint8Array {
    const { version, idsMax } = this.definition
    const head = JSON.stringify({ format, version, tag, idsMax, initial: this.initial })
    return this.encode('entry', `[${head},[${commands.join()}]]`)
  }

  apply(entry: Uint8Array): void {
    const [{ tag, idsMax, initial }, commands] = this.decode<Entry>('entry', entry)
    if (this.applied === 0 && initial !== this.initial) {
      throw new ConfigurationError(
        `initial of ${this.definition.subject} has changed; expected the state that the group began with`,
      )
    }
    const answers = commands.map(([command, id]) =>
      id === undefined ? this.answerTo(command) : this.answerOnce(command, id),
    )
    this.answers.trim(idsMax)
    this.applied += 1
    if (this.awaited?.tag === tag) this.awaited.answers = answers
  }

  snapshot(): Uint8Array {
    const head = JSON.stringify({ format, version: this.version, applied: this.applied })
    const subject = `the state of ${this.definition.subject}`
    const state = written(subject, () => storeState(subject, this.state))
    return this.encode('snapshot', `[${head},${JSON.stringify(this.answers.stored())},${state}]`)
  }

  restore(snapshot: Uint8Array): void {
    const [{ applied }, answers, state] = this.decode<Snapshot>('snapshot', snapshot)
    this.state = restoreState(state)
    this.applied = applied
    this.answers = new Answers(answers)
  }

  private answerOnce(command: unknown, id: string): string {
    const json = JSON.stringify(command)
    const fingerprint = json.length < digestLength ? json : digestOf(this.node, json)
    return this.answers.once(id, fingerprint, () => this.answerTo(command))
  }

  /** A command that throws does so on all members. To stop at it would stop the group for good. */
  private answerTo(command: unknown): string {
    try {
      return exactJson('its result', this.outcomeOf(command))
    } catch (error) {
      return JSON.stringify(['failed', errorText(error)])
    }
  }

  private outcomeOf(command: unknown): Answer {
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
