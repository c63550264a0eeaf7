/**
 * The registry of a node's parts. A part is an instance of a feature, such as one queue. It is unique by kind and name, and
 * starts and stops with the node.
 */

import { ClosedError, InvalidArgumentError, LimitExceededError } from '../errors.ts'
import { requireFunction, requireOptions, requireText } from '../ports/arguments.ts'
import type { Part } from '../ports/node.ts'
import { type OpenOnce, openOnce } from '../runtime/lifecycle/open-once.ts'
import { firstDifference } from './same-options.ts'

interface Entry {
  readonly kind: string
  readonly name: string
  readonly options: object
  readonly part: Part
  readonly start: OpenOnce<void>
}

export interface PartRegistry {
  find(kind: string, name: string): Part | undefined
  part<Instance extends Part>(
    kind: string,
    name: string,
    options: object,
    create: () => Instance,
  ): Instance
  /** Starts every part that has not started. Parts that are created later start at once. */
  start(): Promise<void>
  /** Returns the names of the sources and workers, and how many of them have not been started. */
  running(): { readonly names: readonly string[]; readonly waiting: number }
  /**
   * Stops sources, then workers, then tools.
   * @param isDefault the caller did not pass `drainMs`.
   * @returns the parts that failed to stop.
   */
  stop(drainMs: number, nowMs: () => number, isDefault?: boolean): Promise<readonly StopFailure[]>
}

export interface StopFailure {
  readonly part: string
  readonly error: unknown
}

/** The limit for each kind. Names should be constants in code; values from data belong in keys. */
const namesMax = 1_000
const roles = ['source', 'worker', 'tool'] as const

const roleOf = ({ part }: Entry): (typeof roles)[number] => part.role ?? 'tool'

/** @param onStartFailed called when a part that was created after the node started fails to start. */
export function createPartRegistry(
  onStartFailed: (part: string, error: unknown) => void,
  beforeStart?: (kind: string, name: string) => Promise<void> | undefined,
): PartRegistry {
  const entries = new Map<string, Entry>()
  let starting = false
  let stopped = false

  function add(entry: Entry, key: string): void {
    entries.set(key, entry)
    const unregister = (): void => {
      if (entries.get(key) === entry && !stopped) entries.delete(key)
    }
    entry.part.signal.addEventListener('abort', unregister, { once: true })
    if (!starting) return
    entry.start().catch((error: unknown) => {
      // A start that shutdown interrupts is not a failure.
      if (!stopped) onStartFailed(key, error)
    })
  }

  return {
    find: (kind, name) => entries.get(`${kind} "${name}"`)?.part,
    part(kind, name, options, create) {
      requireText('kind of the part', kind, 100)
      requireText(`name of the ${kind}`, name, 200)
      requireOptions(`options of the ${kind} "${name}"`, options)
      requireFunction(`make of the ${kind} "${name}"`, create)
      const key = `${kind} "${name}"`
      const existing = entries.get(key)
      if (existing !== undefined) {
        const difference = firstDifference(existing.options, options)
        if (difference === undefined) return existing.part as ReturnType<typeof create>
        throw new InvalidArgumentError(
          `${key} is defined already, with another ${difference}; define it once and import it`,
          { details: { kind, name, difference } },
        )
      }
      if (stopped) throw new ClosedError(`the node was stopped; ${key} can no longer be defined`)
      let sameKind = 0
      for (const entry of entries.values()) sameKind += entry.kind === kind ? 1 : 0
      if (sameKind >= namesMax) {
        throw new LimitExceededError(
          `${key} exceeds the limit of ${namesMax} names for one kind of feature; use a fixed name, and put values from your data in the key`,
        )
      }
      const part = create()
      const start = openOnce(async () => {
        const before = beforeStart?.(kind, name)
        if (before === undefined) return part.start?.()
        await before
        if (!part.signal.aborted) await part.start?.()
      })
      add({ kind, name, options, part, start }, key)
      return part
    },
    async start() {
      starting = true
      const results = await Promise.allSettled([...entries.values()].map(({ start }) => start()))
      for (const result of results) if (result.status === 'rejected') throw result.reason
    },
    running() {
      const active = [...entries].filter(([, entry]) => roleOf(entry) !== 'tool')
      const waiting = active.filter(([, { start }]) => start.attempt === undefined).length
      return { names: active.map(([key]) => key), waiting }
    },
    async stop(drainMs, nowMs, isDefault) {
      stopped = true
      const endMs = nowMs() + drainMs
      const failures: StopFailure[] = []
      for (const role of roles) {
        const group = [...entries].filter(([, entry]) => roleOf(entry) === role)
        const remainingMs = Math.max(0, Math.round(endMs - nowMs()))
        await Promise.all(
          group.map(async ([key, { part }]) => {
            try {
              await part.stop(isDefault && part.hasOwnDrainMs ? {} : { drainMs: remainingMs })
            } catch (error) {
              failures.push({ part: key, error })
            }
          }),
        )
      }
      entries.clear()
      return failures
    },
  }
}
