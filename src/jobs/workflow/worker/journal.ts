/**
 * Keeps a `History` equal to the stored journal while a worker holds the run. An entry reaches the history only after the store
 * has it, and at the position that the store gave it.
 */
import { isRefusedValue } from '../../../drivers/shared/turn-batch.ts'
import type { JournalEntry } from '../../../ports/jobs/stored-job.ts'
import type { ClaimWrite } from '../../core/core-contract.ts'
import { storableRefusal } from '../../core/store/refusal.ts'
import { jobErrorOf } from '../../core/values.ts'
import type { Entry } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import { persistently, type Site } from './site.ts'

/** Of one write. */
const entriesMax = 500
const lengthMax = 1_000_000

/** The journal cannot be decrypted or decoded by this process. */
export class UnreadableRun extends Error {
  /** Steps may have been started under this lease. */
  hadStarted = false
}

/** The store has refused an entry, and nothing can stand in for it. */
export class RefusedEntry extends Error {}

export class Journal {
  /** For the next write. */
  status: ClaimWrite['status']
  progress: string | undefined
  readonly #site: Site
  readonly #history: History
  #unstored: { readonly stored: JournalEntry; readonly entry: Entry; readonly isStandIn?: true }[] =
    []
  /** The count of leases is set back by the first result, so it counts crashes without progress. */
  #isCountingCrashes: boolean

  constructor(site: Site, history: History) {
    this.#site = site
    this.#history = history
    this.#isCountingCrashes = site.claim.job.attempt > 1
  }

  get hasUnstored(): boolean {
    return this.#unstored.length > 0 || this.status !== undefined || this.progress !== undefined
  }

  get isCurrent(): boolean {
    return !this.hasUnstored && this.#site.claim.entries <= this.#history.length
  }

  /** @throws {InvalidArgumentError} it holds a value that cannot be stored. */
  add(entry: Entry, subject = 'a journal entry'): void {
    const { core, about } = this.#site
    this.#unstored.push({ stored: core.values.entry(about.id, subject, entry), entry })
  }

  /** Stores what has been added so far, and reads what other processes have appended. */
  async sync(): Promise<void> {
    const { claim } = this.#site
    let left = this.#unstored.length
    while (left > 0 || this.status !== undefined || this.progress !== undefined) {
      left -= await this.#write()
    }
    if (claim.entries > this.#history.length) await this.read()
  }

  async read(): Promise<void> {
    const { core, about } = this.#site
    const history = this.#history
    const entries = await persistently(this.#site, () => core.journal(about.id, history.length))
    try {
      for (const stored of entries) history.append(stored)
    } catch (cause) {
      throw new UnreadableRun('its journal cannot be read', { cause })
    }
  }

  /** @returns the number of entries written. */
  async #write(countMax = entriesMax): Promise<number> {
    const history = this.#history
    let count = 0
    for (let length = 0; count < this.#unstored.length && count < countMax; count++) {
      length += this.#unstored[count]?.stored.value.length ?? 0
      if (length > lengthMax && count > 0) break
    }
    const batch = this.#unstored.splice(0, count)
    const isProgress = this.#isCountingCrashes && batch.some(({ entry }) => entry.type === 'ended')
    const write = {
      entries: batch.map(({ stored }) => stored),
      status: this.status,
      progress: this.progress,
      attempt: isProgress ? 1 : undefined,
    }
    this.status = undefined
    this.progress = undefined
    let entries: number
    try {
      entries = (await this.#site.claim.write(write)).entries
    } catch (error) {
      if (!isRefusedValue(error)) throw error
      this.status ??= write.status
      this.#unstored.unshift(...batch)
      return this.#writeAfterRefusal(error, count, write.progress)
    }
    if (isProgress) this.#isCountingCrashes = false
    if (entries !== history.length + count) await this.read()
    else for (const { stored, entry } of batch) history.append(stored, entry)
    return count
  }

  /** Narrows a refused write down. Refused progress is dropped, and a refused result or error is replaced by the server's reason. */
  async #writeAfterRefusal(cause: unknown, count: number, progress?: string): Promise<number> {
    if (progress !== undefined) return count === 0 ? 0 : this.#write(count)
    if (count > 1) return this.#write(Math.ceil(count / 2))
    const { core, about } = this.#site
    const [first] = this.#unstored
    const entry = first && !first.isStandIn ? standInFor(first.entry, cause) : undefined
    if (entry === undefined)
      throw new RefusedEntry(storableRefusal('an entry of its journal', cause).message, { cause })
    const stored = core.values.entry(about.id, 'a journal entry', entry)
    this.#unstored[0] = { stored, entry, isStandIn: true }
    return this.#write(1)
  }
}

function standInFor(entry: Entry, cause: unknown): Entry | undefined {
  if (entry.type === 'ended' && entry.result !== undefined) {
    const { result: _, ...rest } = entry
    const error = jobErrorOf(storableRefusal('the result of a step that has run', cause))
    return { ...rest, status: 'failed', error }
  }
  if (!('error' in entry) || entry.error === undefined) return undefined
  return { ...entry, error: jobErrorOf(storableRefusal('an error', cause), entry.error.outcome) }
}
