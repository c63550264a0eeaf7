/**
 * Keeps a `History` equal to the stored journal while a worker holds the run. An entry reaches the history only after the store
 * has it, and at the position that the store gave it. Tags and the values of streams are sent in the same writes, in order.
 *
 * `add` and `push` only queue. `sync` writes the queue in batches. Other processes append signals, cancels and the ends of children at any
 * time, so the length that the store returns shows whether a batch directly follows the history. If not, the journal is read.
 */

import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import { requireTags } from '../../../../core/options/tags.ts'
import type { JobTags, JournalEntry } from '../../../../core/ports/jobs/stored-job.ts'
import { isRefusedValue } from '../../../../core/primitives/calls/batcher.ts'
import { requireDepth } from '../../../../core/values/nesting.ts'
import type { ClaimWrite } from '../../core/internal-types.ts'
import { toStorableError } from '../../core/store/refusal.ts'
import { toJobError } from '../../core/values.ts'
import type { EffectsEntry, EndedEntry, Entry, PendingWrite } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import { type RunContext, retryWhileLeased } from './run-context.ts'

const writeItemsMax = 500
const writeLengthMax = 1_000_000
/** With a shorter input, padding would cost about as much as it saves. */
const paddedInputLengthMin = 8_000

/** The journal cannot be decrypted or decoded by this process. */
export class UnreadableRun extends Error {
  /** Steps may have been started under this lease. */
  hadStarted = false
}

/** The store has refused an entry, and nothing can stand in for it. */
export class RefusedEntry extends Error {}

interface QueuedWrite {
  readonly entry?: Entry
  readonly stored?: JournalEntry
  readonly isStandIn?: true
  readonly output?: string
  readonly tags?: JobTags
  readonly effects?: EffectsEntry | undefined
}

export class Journal {
  /** The status and progress to store with the next write. */
  status: ClaimWrite['status']
  progress: string | undefined
  /** May add entries ahead of those that are about to be stored. */
  beforeSync: (() => Promise<void> | undefined) | undefined
  readonly #context: RunContext
  readonly #history: History
  #queue: QueuedWrite[] = []
  #tags: JobTags
  /** Whether the entry that says so has been queued. */
  #hasOutput = false
  /** The first stored result resets the attempt count, which therefore counts crashes without progress. */
  #isCountingCrashes: boolean

  constructor(context: RunContext, history: History) {
    this.#context = context
    this.#history = history
    this.#tags = context.claim.job.tags ?? {}
    this.#isCountingCrashes = context.claim.job.attempt > 1
  }

  /** Progress is left out: nothing waits for it, and the write that gives up the run can carry it. */
  get hasUnstored(): boolean {
    return this.#queue.length > 0 || this.status !== undefined
  }

  get isCurrent(): boolean {
    return !this.hasUnstored && this.#context.claim.journalLength <= this.#history.length
  }

  /** @throws {InvalidArgumentError} it holds a value that cannot be stored. */
  add(entry: Entry, subject = 'a journal entry'): void {
    const stored = this.#encode(entry, subject)
    this.#queue.push({ stored, entry })
  }

  /** The queued entries that will settle a call of the function. */
  unstoredResults(): EndedEntry[] {
    return this.#queue.flatMap(({ entry }) =>
      entry?.type === 'ended' && entry.status !== 'cancelled' ? entry : [],
    )
  }

  addBefore(queued: Entry, entry: Entry): void {
    const index = this.#queue.findIndex((item) => item.entry === queued)
    this.#queue.splice(index, 0, { stored: this.#encode(entry), entry })
  }

  /** @throws the tags are not valid, or the store keeps neither tags nor streams. */
  push(write: PendingWrite): void {
    if ('entry' in write) {
      if (write.stored === undefined) this.add(write.entry)
      else this.#queue.push(write)
      return
    }
    if (this.#context.client.internals.storeIfOpen()?.output === undefined)
      throw new CapabilityMissingError('the driver of jobs keeps neither streams nor tags')
    if ('output' in write) {
      this.#markOutput()
      this.#queue.push(write)
      return
    }
    const merged = Object.entries({ ...this.#tags, ...write.tags })
    const tags = Object.fromEntries(merged.filter(([, value]) => value !== undefined))
    requireTags('tags in flow.tag()', tags)
    this.add({ type: 'tagged', previous: this.#tags })
    this.#tags = tags
    this.#queue.push({ tags, effects: write.effects })
  }

  /** Stores what has been added so far, and reads what other processes have appended. */
  async sync(): Promise<void> {
    const preparing = this.beforeSync?.()
    if (preparing !== undefined) await preparing
    let left = this.#queue.length
    if (left === 0 && this.progress !== undefined) await this.#write(0)
    while (left > 0 || this.status !== undefined) left -= await this.#write(writeItemsMax)
    if (this.#context.claim.journalLength > this.#history.length) await this.read()
  }

  async read(): Promise<void> {
    const { client, about } = this.#context
    const history = this.#history
    this.append(
      await retryWhileLeased(this.#context, () => client.journal(about.id, history.length)),
    )
  }

  /** @param entries read from the store, from the end of the history on. */
  append(entries: readonly JournalEntry[]): void {
    try {
      for (const stored of entries) this.#history.append(stored)
    } catch (cause) {
      throw new UnreadableRun('its journal cannot be read', { cause })
    }
  }

  #encode(entry: Entry, subject = 'a journal entry', key?: string): JournalEntry {
    const { client, about } = this.#context
    if (entry.type === 'ended') requireDepth(`${subject} of ${client.subject}`, entry.result)
    return client.values.encodeEntry(about.id, subject, entry, key)
  }

  /**
   * See `JobWrite.padding`. `resumed` has no effect on a run that is not parked. The position makes each
   * padding different, because clients compare entries to detect a rewritten journal.
   */
  #paddingAfter(added: readonly QueuedWrite[]): string | undefined {
    const { claim, client, about } = this.#context
    if (claim.job.input.length < paddedInputLengthMin) return undefined
    const { parked, length } = this.#history
    if (parked || added.some(({ entry }) => entry?.type === 'parked' || entry?.type === 'reply'))
      return undefined
    return client.values.encodeEntry(about.id, 'padding', { type: 'resumed', after: length }).value
  }

  #markOutput(): void {
    if (this.#hasOutput || this.#history.hasOutput) return
    this.#hasOutput = true
    this.add({ type: 'extended', hasOutput: true })
  }

  #takeBatch(atMost: number): QueuedWrite[] {
    let count = 0
    for (let length = 0; count < this.#queue.length && count < atMost; count++) {
      const { stored, output } = this.#queue[count] as QueuedWrite
      length += (stored?.value ?? output ?? '').length
      if (length > writeLengthMax && count > 0) break
    }
    return this.#queue.splice(0, count)
  }

  /** @returns how many items have left the queue. */
  async #write(atMost: number): Promise<number> {
    const history = this.#history
    const batch = this.#takeBatch(atMost)
    const added: QueuedWrite[] = []
    let output: string[] | undefined
    let tags: JobTags | undefined
    let effects: EffectsEntry | undefined
    for (const item of batch) {
      if (item.stored !== undefined) added.push(item)
      else if (item.output === undefined) tags = item.tags
      else if (output === undefined) output = [item.output]
      else output.push(item.output)
      effects = item.effects ?? effects
    }
    // The marker is stored with the values and tags that it covers. It needs its count only if the queue has more of that turn.
    if (effects !== undefined) {
      const { type, turn } = effects
      const isPartial = this.#queue.find((item) => item.effects)?.effects?.turn === turn
      const entry = isPartial ? effects : { type, turn }
      added.push({ entry, stored: this.#encode(entry) })
    }
    const isProgress = this.#isCountingCrashes && added.some(({ entry }) => entry?.type === 'ended')
    const { status, progress } = this
    const entries = added.map(({ stored }) => stored as JournalEntry)
    const padding = this.#paddingAfter(added)
    const write = {
      entries,
      padding,
      output,
      tags,
      status,
      progress,
      attempt: isProgress ? 1 : undefined,
    }
    this.status = undefined
    this.progress = undefined
    let length: number
    try {
      length = (await this.#context.claim.write(write)).entries
    } catch (error) {
      if (!isRefusedValue(error)) throw error
      this.status ??= status
      this.#queue.unshift(...batch)
      return this.#writeAfterRefusal(error, batch.length, progress)
    }
    if (isProgress) this.#isCountingCrashes = false
    if (length !== history.length + added.length) await this.read()
    else for (const { stored, entry } of added) history.append(stored as JournalEntry, entry)
    return batch.length
  }

  /**
   * Bisects a refused write, which the claim has already reported. Refused progress, tags and stream values are dropped. A
   * refused result, reply or error is replaced by the server's reason.
   */
  async #writeAfterRefusal(cause: unknown, count: number, progress?: string): Promise<number> {
    if (progress !== undefined) return count === 0 ? 0 : this.#write(count)
    if (count > 1) return this.#write(Math.ceil(count / 2))
    const [first] = this.#queue
    if (first !== undefined && first.entry === undefined) return this.#takeBatch(1).length
    const entry = first?.entry && !first.isStandIn ? toFallbackEntry(first.entry, cause) : undefined
    if (entry === undefined)
      throw new RefusedEntry(toStorableError('an entry of its journal', cause).message, { cause })
    const stored = this.#encode(entry, undefined, first?.stored?.key)
    this.#queue[0] = { stored, entry, isStandIn: true }
    return this.#write(1)
  }
}

function toFallbackEntry(entry: Entry, cause: unknown): Entry | undefined {
  if (entry.type === 'reply') {
    const error = toJobError(toStorableError('the reply to a request that was handled', cause))
    return { type: 'reply', error, atMs: entry.atMs }
  }
  if (entry.type === 'ended' && entry.result !== undefined) {
    const { result: _, ...rest } = entry
    const error = toJobError(toStorableError('the result of a step that has run', cause))
    return { ...rest, status: 'failed', error }
  }
  if (!('error' in entry) || entry.error === undefined) return undefined
  return { ...entry, error: toJobError(toStorableError('an error', cause), entry.error.outcome) }
}
