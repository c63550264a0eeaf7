/**
 * What a workflow function and its steps publish without waiting: progress, tags, values of streams, and replies. None of it is
 * matched with the history. These calls never throw, because they are often made from callbacks, where that would end the process:
 * a value that cannot be stored is dropped and reported, or, for a stream, parks the run.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { InvalidArgumentError, isRefusal } from '../../../../core/errors/errors.ts'
import { adoptRefusal } from '../../../../core/errors/inner-outcome.ts'
import { requireObject, requireText } from '../../../../core/options/arguments.ts'
import type { Clock } from '../../../../core/runtime/clock.ts'
import { requireDepth } from '../../../../core/values/nesting.ts'
import { encodeValue, type JobValues, toJobError } from '../../core/values.ts'
import { nameLengthMax } from './call-plans.ts'
import { programmingError } from './difference.ts'
import {
  type EffectsEntry,
  type PendingWrite,
  type ReplyEntry,
  replyKey,
  type StreamRecord,
} from './entries.ts'
import type { Replay } from './replay.ts'

export type EffectKind = 'progress' | 'tags' | 'a value of a stream' | 'a reply'

/** The worker that executes the run. */
export interface EffectSink {
  /** @throws the run is suspended or has ended. */
  store(write: PendingWrite): void
  setProgress(progress: string): void
  onDropped(what: EffectKind, error: unknown): void
}

/** @throws {InvalidArgumentError} */
export function encodeStreamRecord(
  values: JobValues,
  id: string,
  record: StreamRecord,
  continuation: number,
): string {
  requireText('name of a stream', record.name, nameLengthMax)
  const stored = continuation === 0 ? record : { ...record, continuation }
  const subject = `a value of stream "${record.name}"`
  requireDepth(subject, record.value)
  return values.encodeEntry(id, subject, stored).value
}

/** Whether the journal's marker says that this effect is stored. */
function isCovered({ turn, count }: Required<EffectsEntry>, marker?: EffectsEntry): boolean {
  if (marker === undefined) return false
  return turn < marker.turn || (turn === marker.turn && count <= (marker.count ?? count))
}

export class Effects {
  readonly #replay: Replay
  readonly #values: JobValues
  readonly #id: string
  readonly #clock: Clock
  readonly #sink: EffectSink | undefined
  /** The last turn that earlier executions are known to have run. A crash leaves later ones in doubt. */
  readonly #storedTurn: number
  readonly #replied = new Set<string>()
  #last: Required<EffectsEntry> | undefined

  /** @param sink absent if the replay only checks the function. */
  constructor(replay: Replay, values: JobValues, clock: Clock, sink: EffectSink | undefined) {
    this.#replay = replay
    this.#values = values
    this.#id = replay.turns.about.id
    this.#clock = clock
    this.#sink = sink
    this.#storedTurn = replay.history.lastExecutedTurn
  }

  progress(value: unknown): void {
    const { turns, matcher, lastExecutedTurn } = this.#replay
    // A step may have set later progress, and a replay does not run it again.
    if (turns.isActive && matcher.turn < Math.min(this.#storedTurn, lastExecutedTurn)) return
    this.#tryPublish('progress', (sink) =>
      sink.setProgress(this.#values.encodeProgress(this.#id, value)),
    )
  }

  emit(name: string, value: unknown): void {
    const replay = this.#replay
    const { turns, matcher, history } = replay
    this.#storeOnce('a value of a stream', (effects) => {
      try {
        const output = encodeStreamRecord(
          this.#values,
          this.#id,
          { name, value },
          history.continuations,
        )
        return { output, effects }
      } catch (error) {
        // A run that has gone on without the value is not stopped afterwards.
        if (turns.isActive && matcher.turn > replay.lastExecutedTurn)
          replay.halt(programmingError(error))
        throw error
      }
    })
  }

  tag(tags: Readonly<Record<string, string | undefined>>): void {
    this.#storeOnce('tags', (effects) => {
      requireObject('tags in flow.tag()', tags)
      return { tags: { ...tags }, effects }
    })
  }

  /** @param requestAt the position of the request in the journal. */
  reply(requestAt: number, value: unknown): void {
    const { history } = this.#replay
    const key = replyKey(history.stored[requestAt]?.key as string)
    this.#tryPublish('a reply', () => {
      if (this.#replied.has(key)) throw new InvalidArgumentError('the request has a reply already')
      this.#replied.add(key)
      if (history.replies.has(key)) return
      const entry = this.#toReplyEntry(value)
      this.#store({ entry, stored: this.#values.encodeEntry(this.#id, 'a reply', entry, key) })
    })
  }

  /** The caller of `ask` gets the error of a reply that cannot be stored. */
  #toReplyEntry(value: unknown): ReplyEntry {
    const atMs = Math.floor(this.#clock.wallMs())
    if (isRefusal(value)) return { type: 'reply', error: toJobError(adoptRefusal(value)), atMs }
    try {
      encodeValue('its reply', value)
      return { type: 'reply', value, atMs }
    } catch (cause) {
      this.#sink?.onDropped('a reply', cause)
      const error = new Error(`the run has handled the request, but ${errorMessage(cause)}`)
      return { type: 'reply', error: toJobError(error), atMs }
    }
  }

  /** Numbers the function's effects within each turn, so that a replay skips those that are already stored. */
  #storeOnce(
    what: EffectKind,
    buildWrite: (effects: EffectsEntry | undefined) => PendingWrite,
  ): void {
    const { turns, matcher, history } = this.#replay
    let effects: EffectsEntry | undefined
    // Otherwise the caller is a step, which no replay repeats, so its effect needs no number.
    if (turns.isActive || this.#replay.runningAttempts === 0) {
      const { turn } = matcher
      const count = this.#last?.turn === turn ? this.#last.count + 1 : 1
      this.#last = { type: 'effects', turn, count }
      effects = this.#last
      if (isCovered(this.#last, history.effects)) return
    }
    this.#tryPublish(what, () => this.#store(buildWrite(effects)))
  }

  /**
   * An effect of the function is held until the replay is known to match the history. An effect of a step is stored before the
   * step's result.
   */
  #store(write: PendingWrite): void {
    const replay = this.#replay
    if (replay.turns.isActive || replay.turns.isAwaiting) replay.pendingWrites.push(write)
    else this.#sink?.store(write)
  }

  #tryPublish(what: EffectKind, publish: (sink: EffectSink) => void): void {
    this.#replay.turns.hasPublished = true
    if (this.#sink === undefined) return
    try {
      publish(this.#sink)
    } catch (error) {
      if (this.#replay.halted === undefined) this.#sink.onDropped(what, error)
    }
  }
}
