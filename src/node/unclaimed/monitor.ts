/**
 * Reports work that is due and that no process serves, as after a deploy that has renamed or removed its definition. A gauge shows it
 * at once. The event waits until a deploy would have ended.
 */
import { errorFields } from '../../core/errors/describe-error.ts'
import type { Stores } from '../../core/ports/driver.ts'
import type { HoldfastNode } from '../../core/ports/node.ts'
import type { PartRegistry } from '../parts.ts'
import type { PortOpener } from '../port-opener.ts'
import { type ExistingPort, portExists } from './existing-ports.ts'
import { findUnclaimed, type ReadContext, readers, type UnclaimedWork } from './readers.ts'
import { announce, announcedParts, type PartKeys, ServedNames } from './served-names.ts'

interface Suspect {
  readonly work: UnclaimedWork
  readonly sinceMs: number
  reportedMs?: number | undefined
}

/** Just under the time between two checks. */
const graceMs = 55_000
const remindMs = 3_600_000
/** Scrapes and snapshots share a reading for this long. */
const freshMs = 10_000
/** Of each kind, for one reading. A store keeps its names for ever, so retired ones take turns. */
const queriedNamesMax = 10

const keyOf = ({ kind, name }: UnclaimedWork): string => `${kind}/${name}`

export class UnclaimedMonitor {
  readonly #node: HoldfastNode
  readonly #ports: PortOpener
  readonly #parts: PartRegistry
  readonly #existing = new Set<ExistingPort>()
  /** By reader. */
  readonly #suspects = new Map<string, ReadonlyMap<string, Suspect>>()
  /** What has failed is reported once, until it has worked again. */
  readonly #failing = new Set<string>()
  #announced: PartKeys = []
  #reading: Promise<void> | undefined
  #readAtMs = Number.NEGATIVE_INFINITY
  #readings = 0
  #isStopped = false

  constructor(node: HoldfastNode, ports: PortOpener, parts: PartRegistry) {
    this.#node = node
    this.#ports = ports
    this.#parts = parts
  }

  /** @param ttlMs how long the names of this process count as served if it crashes. */
  async check(ttlMs: number): Promise<void> {
    await this.#attempt('the names of this process', () => this.#announce(ttlMs))
    await this.#read()
    const { observer, runtime } = this.#node
    const nowMs = runtime.clock.monotonicMs()
    for (const suspect of this.#allSuspects()) {
      const { work, sinceMs, reportedMs = Number.NEGATIVE_INFINITY } = suspect
      if (this.#isStopped || nowMs - sinceMs < graceMs || nowMs - reportedMs < remindMs) continue
      suspect.reportedMs = nowMs
      observer.event('workUnclaimed', { ...work, oldestMs: Math.round(work.oldestMs) })
    }
  }

  async gauges(): Promise<object> {
    const ageMs = this.#node.runtime.clock.monotonicMs() - this.#readAtMs
    if (ageMs >= Math.max(freshMs, this.#ports.idlePollMs())) await this.#read()
    const names = this.#allSuspects().map(({ work: { kind, name, ...fields } }) => [
      [kind, name],
      fields,
    ])
    return { names, isPartial: this.#failing.size > 0 }
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    // If this fails, the announcement expires.
    await this.#withdraw().catch(() => {})
  }

  #allSuspects(): readonly Suspect[] {
    return [...this.#suspects.values()].flatMap((suspects) => [...suspects.values()])
  }

  async #attempt(subject: string, work: () => Promise<void>): Promise<void> {
    if (this.#isStopped) return
    try {
      await work()
      this.#failing.delete(subject)
    } catch (error) {
      if (this.#isStopped || this.#failing.has(subject)) return
      this.#failing.add(subject)
      this.#node.observer.event('unclaimedWorkNotChecked', { subject, ...errorFields(error) })
    }
  }

  /** It opens no driver, so a process checks only the engines that it uses. */
  async #open<Name extends ExistingPort>(
    port: Name,
    options?: { readonly isRaw: boolean },
  ): Promise<Stores[Name] | undefined> {
    const stores = await this.#ports.openedStores(port)
    if (stores === undefined) return undefined
    if (!this.#existing.has(port) && !(await portExists(stores, port))) return undefined
    this.#existing.add(port)
    return options?.isRaw ? stores[port] : (this.#ports.port(port) as Promise<Stores[Name]>)
  }

  async #announce(ttlMs: number): Promise<void> {
    const parts = announcedParts(this.#parts.keys())
    if (parts.join() !== this.#announced.join()) await this.#withdraw()
    const records = parts.length > 0 && (await this.#open('records', { isRaw: true }))
    if (!records || this.#isStopped) return
    this.#announced = parts
    await announce(records, parts, ttlMs)
  }

  async #withdraw(): Promise<void> {
    const parts = this.#announced
    this.#announced = []
    const records = parts.length > 0 && (await this.#open('records', { isRaw: true }))
    if (records) await announce(records, parts, 0)
  }

  #read(): Promise<void> {
    this.#reading ??= this.#readAll().finally(() => {
      this.#reading = undefined
      this.#readAtMs = this.#node.runtime.clock.monotonicMs()
      this.#readings += 1
    })
    return this.#reading
  }

  #readAll(): Promise<void> {
    const { runtime, namespace } = this.#node
    return this.#attempt('the names of other processes', async () => {
      const records = await this.#open('records', { isRaw: true })
      const served = await ServedNames.read(records, announcedParts(this.#parts.keys()))
      const open: ReadContext['open'] = (port) => this.#open(port)
      // One at a time: the application needs its connections.
      for (const [subject, reader] of Object.entries(readers)) {
        const choose: ReadContext['choose'] = (names) => this.#choose(subject, names)
        const context = { runtime, namespace, served, open, choose }
        await this.#attempt(subject, async () =>
          this.#update(subject, await findUnclaimed(reader, context)),
        )
      }
    })
  }

  #choose(subject: string, names: readonly string[]): readonly string[] {
    const suspects = [...(this.#suspects.get(subject)?.values() ?? [])]
    const suspectNames = new Set(suspects.map(({ work }) => work.name))
    const turns = Math.ceil(names.length / queriedNamesMax)
    return names.filter(
      (name, at) => suspectNames.has(name) || at % turns === this.#readings % turns,
    )
  }

  async #update(subject: string, found: readonly UnclaimedWork[]): Promise<void> {
    const { runtime, observer, nameClaims } = this.#node
    const earlier = this.#suspects.get(subject) ?? new Map<string, Suspect>()
    const suspects = new Map<string, Suspect>()
    for (const work of found) {
      if (await nameClaims?.isForeign(work.kind, work.name)) continue
      const sinceMs = runtime.clock.monotonicMs()
      suspects.set(keyOf(work), { sinceMs, ...earlier.get(keyOf(work)), work })
    }
    this.#suspects.set(subject, suspects)
    for (const [key, { work, reportedMs }] of earlier) {
      if (reportedMs === undefined || suspects.has(key)) continue
      observer.event('workClaimed', { kind: work.kind, name: work.name })
    }
  }
}
