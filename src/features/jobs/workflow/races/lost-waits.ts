/**
 * Decides which waits must leave their messages alone, because they have lost a race. The decision is not stored: a replay only
 * follows the entries by which waits have consumed messages.
 *
 * Nothing links a wait inside an async function to that function's promise. So if such a promise has lost a race, a second replay,
 * which runs no step and writes nothing, tries the message first. The wait is lost if all that happens is that the loser gets a value.
 * The same goes for a wait behind a `then` callback.
 *
 * That replay cannot see whether the code also sets a variable. So its message is only held back until the function gets its next
 * result: the code runs before that, unless the function then makes the same wait again.
 */

import { type ReplayedRun, startReplay } from '../definition.ts'
import type { Call } from '../replay/call.ts'
import type { EndedEntry, SignalEntry } from '../replay/entries.ts'
import { History } from '../replay/history.ts'
import type { Replay } from '../replay/replay.ts'
import { rulesOf } from '../rules.ts'
import { isPendingLoser, type Tracked } from './tracked.ts'

/** A loser can stay pending for the whole run, so only this many waits that are younger than its race cost a replay in vain. */
const lateProbesMax = 4

/** The result of a probe, which is that second replay. It holds only in the turn in which it was made, or while a step runs. */
interface Verdict {
  readonly turn: number
  /** The loser to which the message would go. */
  readonly wrapper: Tracked | undefined
}

export class LostWaits {
  readonly #run: ReplayedRun
  readonly #replay: Replay
  readonly #verdicts = new WeakMap<Call, Verdict>()
  #lateProbes = 0

  constructor(run: ReplayedRun, replay: Replay) {
    this.#run = run
    this.#replay = replay
  }

  /** Whether a step or child may decide a race before the next entry is stored. */
  get mayChange(): boolean {
    if (!this.#replay.subscribers.hasRaced) return false
    for (const { kind } of this.#replay.pending)
      if (kind === 'step' || kind === 'child') return true
    return false
  }

  /** Whether the wait must leave its messages alone for now, by the graph of promises or by the verdict of a probe. */
  has(call: Call): boolean {
    const { subscribers, matcher, pending } = this.#replay
    if (!subscribers.hasRaced) return false
    if (subscribers.isLost(call)) return true
    if (!this.isBehindLoser(call)) return false
    const kinds = [...pending].map(({ kind }) => kind)
    // Another process stores the end of a child, so nothing can be put before it.
    const mustRunNow = kinds.includes('child') || this.#replay.hasRival(call)
    if (mustRunNow && !this.#isDeferred) return false
    // The function may since depend on the wait in a way that cannot be seen, so the verdict expires before the run is suspended.
    return this.#verdicts.get(call)?.turn === matcher.turn || kinds.includes('step')
  }

  /** Whether the graph of promises alone shows that the wait has lost a race. */
  isPlainLoser(call: Call): boolean {
    const { subscribers } = this.#replay
    return subscribers.hasRaced && subscribers.isLost(call)
  }

  /** Whether its message would only give a value to the loser of a race. */
  isBehindLoser(call: Call): boolean {
    const wrapper = this.#verdicts.get(call)?.wrapper
    return wrapper !== undefined && isPendingLoser(wrapper)
  }

  /** Whether it must get its message before the function gets another result. */
  isHeldBack(call: Call): boolean {
    const { subscribers } = this.#replay
    return this.isBehindLoser(call) && !subscribers.isLost(call) && !this.#isDeferred
  }

  /** Those of the waits that the function does not make again when it gets these results. */
  async findUnreplaced(waits: readonly Call[], ends: readonly EndedEntry[]): Promise<Call[]> {
    const { about, client } = this.#run
    const copy = new History(about.id, client.values)
    for (const stored of this.#replay.history.stored) copy.append(stored)
    for (const end of ends) copy.append(client.values.encodeEntry(about.id, 'a result', end), end)
    const probe = await startReplay({ ...this.#run, wasInterrupted: false }, copy)
    await probe.catchUp()
    return waits.filter((wait) => !probe.subscribers.isLost(wait))
  }

  /** In a run that release 0.6 or earlier began, a held-back message stays unread until its wait is awaited again. */
  get #isDeferred(): boolean {
    return rulesOf(this.#run.meta).defersConverters
  }

  /** Whether the wait would have this message by now, had it not lost a race. It then goes before older messages of other waits. */
  isOverdue(call: Call, messageAt: number): boolean {
    const { subscribers, history } = this.#replay
    const last = history.completions.at(-1)
    if (!subscribers.hasRaced || last === undefined || last.record.signalAt !== undefined)
      return false
    const hasLost = subscribers.promiseOf(call)?.hasEverLost || this.#verdicts.get(call)?.wrapper
    return messageAt < last.at && Boolean(hasLost)
  }

  /** Whether an opaque loser may wrap this wait, and no verdict of this turn says so. */
  needsProbe(call: Call): boolean {
    const { subscribers, matcher } = this.#replay
    if (subscribers.opaqueLosers.size === 0 || subscribers.promiseOf(call)?.hasListener)
      return false
    const verdict = this.#verdicts.get(call)
    if (verdict !== undefined) return verdict.turn !== matcher.turn
    if (subscribers.possibleWrappers(call).length > 0) return true
    return this.#lateProbes < lateProbesMax && [...subscribers.opaqueLosers].some(isPendingLoser)
  }

  /**
   * Replays a copy of the history, gives the wait its message there, and records what came of it. The loser that has resolved is the
   * wait's wrapper, provided that the function has done nothing else.
   * @param entry by which the wait would consume its message.
   */
  async probe(call: Call, entry: EndedEntry): Promise<void> {
    const { subscribers, matcher, history } = this.#replay
    const { about, client } = this.#run
    const copy = new History(about.id, client.values)
    // A loser that returns the payload must not look like one that returns nothing.
    const message = history.read(entry.signal as number) as SignalEntry
    const filled = { ...message, payload: message.payload ?? null }
    for (const [at, stored] of history.stored.entries())
      copy.append(
        at === entry.signal && message.payload === undefined
          ? client.values.encodeEntry(about.id, 'a message', filled, stored.key)
          : stored,
      )
    const probe = await startReplay({ ...this.#run, wasInterrupted: false }, copy)
    await probe.catchUp()
    const losers = [...probe.subscribers.opaqueLosers].filter(isPendingLoser)
    probe.changedCalls = []
    probe.turns.hasPublished = false
    copy.append(client.values.encodeEntry(about.id, 'a journal entry', entry), entry)
    await probe.catchUp()
    const hasMovedOn =
      probe.changedCalls.length > 0 || probe.turns.hasPublished || probe.end || probe.halted
    const resolved = hasMovedOn
      ? undefined
      : losers.find(({ state, mayBeLost, isVoid }) => state !== 'pending' && mayBeLost && !isVoid)
    // The probe has promises of its own. `index` finds the same promise in the real replay.
    const wrapper = [...subscribers.opaqueLosers].find(({ index }) => index === resolved?.index)
    if (wrapper === undefined && subscribers.possibleWrappers(call).length === 0)
      this.#lateProbes += 1
    this.#verdicts.set(call, { turn: matcher.turn, wrapper })
  }
}
