/**
 * Shared configuration: one value that all processes read from memory, change by compare-and-set, and watch. It is a
 * record, so it stays when all of them have stopped.
 */

import { ClosedError, InvalidArgumentError, isHoldfastError, StoreBusyError } from '../../errors.ts'
import {
  requireFunction,
  requireGiven,
  requireNode,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { HoldfastNode, Observed, Part } from '../../ports/node.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import type { Versioned } from '../../ports/schema.ts'
import { requireVersioned, versionedValues } from '../../ports/versioned.ts'
import { backoffMs, spreadMs } from '../../runtime/backoff.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import { notifier, subscribers } from '../../runtime/notifier.ts'
import {
  type ConfigurationRecord,
  readConfiguration,
  replaceConfiguration,
  watchConfigurations,
} from './configuration-record.ts'

export interface ConfigurationOptions<Value> extends Versioned<Value> {
  /** Holds until somebody changes it. JSON. */
  readonly initial: Value
}

/**
 * Promised: of two changes at once, neither overwrites the other; a change that returned is there for all who read the
 * store. Not promised: that all processes have it at the same moment. They hear of it at once as a rule, and after half
 * a minute at the latest.
 */
export interface Configuration<Value> extends Observed<Value> {
  /**
   * Reads, changes, writes; again if somebody was faster, so `change` may be called several times. It gets a copy of
   * its own.
   * @returns the value as it is now in the store.
   */
  update(change: (present: Value) => Value): Promise<Value>
}

/** A change notification can get lost: this is how long a process can then be behind. */
const pollMs = 25_000
const retry = { baseMs: 500, capMs: pollMs }
/** Changes by others that one update may meet: each means that somebody else got on. */
const conflictsMax = 100
const noPromise =
  'change returned a promise; expected the new value at once, since it may be called again'

export interface SeenValue {
  readonly version: string
  readonly seenAtMs: number
  readonly value: unknown
}

const seenValuesMax = 10
const seenValues = processWide(
  'configuration.seenValues',
  () => new WeakMap<object, readonly SeenValue[]>(),
)

/** For the console: the last stored values that this process has seen, the newest first. */
export function seenValuesOf(part: object): readonly SeenValue[] {
  return seenValues.get(part) ?? []
}

/** Defines a configuration. Opens nothing. */
export function configuration<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value>,
): Configuration<Value> {
  requireNode(node)
  requireText('name of the configuration', name, 100)
  requireGiven(`options of the configuration "${name}"`, options)
  if (options.initial === undefined) {
    throw new InvalidArgumentError(
      `initial of the configuration "${name}" is undefined; expected JSON`,
    )
  }
  requireVersioned(`the configuration "${name}"`, options)
  return node.part('configuration', name, options, () => configurationPart(node, name, options))
}

function configurationPart<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value>,
): Configuration<Value> & Part {
  const { runtime, observer } = node
  const subject = `the configuration "${name}"`
  const values = versionedValues(subject, options)
  const over = new AbortController()
  const watchers = subscribers()
  let current = options.initial
  /** Of the record that `current` comes from. */
  let seen = 0n
  let following: Promise<void> | undefined
  const withdraw = observer.snapshot(`configurations/${name}`, () => ({ name, version: `${seen}` }))

  /** Reads may overlap: the newest counts. */
  async function adopt(found: ConfigurationRecord | undefined): Promise<void> {
    if (found === undefined || found.version <= seen) return
    const value = await values.read(found.stored)
    if (found.version <= seen) return
    seen = found.version
    current = value
    const latest = { version: `${seen}`, seenAtMs: runtime.clock.wallMs(), value }
    seenValues.set(part, [latest, ...seenValuesOf(part)].slice(0, seenValuesMax))
    watchers.notify()
  }

  async function follow(records: RecordStore): Promise<void> {
    const changes = notifier(runtime.timers)
    const unwatch = watchConfigurations(records, changes.notify)
    let failures = 0
    while (!over.signal.aborted) {
      changes.clear()
      try {
        await adopt(await readConfiguration(records, name))
        failures = 0
      } catch (error) {
        if (!isHoldfastError(error)) throw error
        failures += 1
        observer.event('configurationUnread', { name, error: error.message })
      }
      const stream = 'configuration-poll'
      const pauseMs =
        failures === 0
          ? spreadMs(pollMs, 0.2, runtime.random, stream)
          : backoffMs(retry, runtime.random, stream, failures)
      await changes.wait({ timeoutMs: pauseMs, signal: over.signal, background: true })
    }
    unwatch()
  }

  /** @throws what the first look throws: a process must not start with a value that is not the present one. */
  async function begin(): Promise<void> {
    await values.store(options.initial)
    const records = await node.port('records')
    await adopt(await readConfiguration(records, name))
    runtime.tasks.spawn('configuration', () => follow(records))
  }

  function start(): Promise<void> {
    following ??= begin().catch((error: unknown) => {
      following = undefined
      throw error
    })
    return following
  }

  async function update(change: (present: Value) => Value): Promise<Value> {
    if (over.signal.aborted) throw over.signal.reason
    requireFunction(`change of the configuration "${name}"`, change)
    const records = await node.port('records')
    for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
      const before = await readConfiguration(records, name)
      const present = await values.read(before?.stored ?? (await values.store(options.initial)))
      const next = change(present)
      if (next instanceof Promise) throw new InvalidArgumentError(`${subject}: ${noPromise}`)
      const stored = await values.store(next)
      const id = runtime.random.id('configuration-write').slice(0, 16)
      const written = await replaceConfiguration(records, name, before, stored, id)
      if (written === undefined) continue
      await adopt(written)
      return values.read(written.stored)
    }
    throw new StoreBusyError(`${subject} is changed too often by others`)
  }

  const part: Configuration<Value> & Part = {
    current: () => current,
    update,
    async *watch(waiting) {
      requireOptions('options', waiting)
      const { signal } = waiting ?? {}
      const ends = signal === undefined ? over.signal : AbortSignal.any([signal, over.signal])
      if (ends.aborted) return
      await start()
      const changes = notifier(runtime.timers)
      const stopListening = watchers.add(changes.notify)
      try {
        while (!ends.aborted) {
          changes.clear()
          yield current
          await changes.wait({ signal: ends })
        }
      } finally {
        stopListening()
      }
    },
    signal: over.signal,
    start,
    async stop() {
      withdraw()
      over.abort(new ClosedError(`the node stops, and with it the configuration "${name}"`))
    },
    [Symbol.asyncDispose]() {
      return this.stop()
    },
  }
  return part
}
