/**
 * Shared configuration: one value that all processes read from memory, change by compare-and-set, and watch. It is a
 * record, so it stays when all of them have stopped.
 */

import {
  InvalidArgumentError,
  isHoldfastError,
  StoreBusyError,
} from '../../../core/errors/errors.ts'
import { escapedError, withUnknownOutcome } from '../../../core/errors/inner-outcome.ts'
import {
  requireFunction,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import { untilNextPollMs } from '../../../core/options/slow-poll.ts'
import type { HoldfastNode, Observed, Part } from '../../../core/ports/node.ts'
import type { RecordStore } from '../../../core/ports/record-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import { orderByKey } from '../../../core/runtime/lifecycle/calls/key-order.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { catchRejection } from '../../../core/runtime/lifecycle/guarded-call.ts'
import { createLifecycle } from '../../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import { anySignal } from '../../../core/runtime/lifecycle/shared-signal.ts'
import { untilAborted } from '../../../core/runtime/lifecycle/until-aborted.ts'
import { processWide } from '../../../core/runtime/modules/process-wide.ts'
import { notifier, subscribers } from '../../../core/runtime/notifier.ts'
import type { AsStored, OnlyIfStoringChanges } from '../../../core/values/codec.ts'
import {
  requireVersioned,
  type StoredValue,
  type ValueUpdate,
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'
import {
  type ConfigurationRecord,
  readConfiguration,
  replaceConfiguration,
  watchConfigurations,
} from './configuration-record.ts'
import { deepCopy } from './deep-copy.ts'

const names = optionNames<ConfigurationOptions<unknown>>(
  {
    initial: true,
    schema: true,
    version: true,
    upgrade: true,
    writeVersion: true,
    downgrade: true,
    codec: true,
  },
  { default: 'initial', defaults: 'initial' },
)

export interface ConfigurationOptions<Value>
  extends VersionedOptions<Value>,
    WriteVersionOptions<NoInfer<Value>> {
  /** The value until the first `update`. */
  readonly initial: Value
}

/**
 * A shared value. Each reader gets its own copy. Processes see a change at different moments: usually at once, and
 * within five seconds while the engine is available.
 */
export interface Configuration<Value> extends Observed<Value> {
  /**
   * Changes the value by compare-and-set. `change` gets a copy, must be synchronous, and is called again after a
   * conflict. With a schema, only the fields that it changes are rewritten, as the schema's input. A function without a
   * parameter also replaces a stored value that fails the schema. One process's updates apply in the order of the calls.
   * @returns the stored value.
   */
  update(change: (present: Value) => Value): Promise<Value>
  /** Resolves when the stored value has been read. `node.start()` waits for this; a later definition must wait itself. */
  ready(): Promise<void>
}

/** Bounds how stale a process is after a lost notification, and how late it notices an outage. */
const defaultPollMs = 4_000
/** The number of write conflicts after which an update gives up. Each means that another writer made progress. */
const conflictsMax = 100
const promiseMessage =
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

/**
 * Defines a shared configuration whose type has instances of classes. After the first update they are plain data.
 *
 * @example
 * class Sale {
 *   percent = 10
 *   isOn() { return this.percent > 0 }
 * }
 * const sale = configuration(node, 'sale', { initial: new Sale() })
 * await node.start()
 * const { percent } = sale.current()
 */
export function configuration<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value> & {
    readonly schema?: undefined
    readonly codec?: undefined
  },
  ...none: OnlyIfStoringChanges<NoInfer<Value>>
): Configuration<Value | AsStored<Value>>
/**
 * Defines a shared configuration, such as settings or feature flags, which every process reads from memory.
 *
 * The value is durable, and concurrent updates do not overwrite each other. `current()` throws until the
 * stored value has been read, so define the configuration before `node.start()`, or await `ready()`.
 *
 * @example
 * const flags = configuration(node, 'flags', { initial: { newCheckout: false } })
 * await node.start()
 * await flags.update((current) => ({ ...current, newCheckout: true }))
 */
export function configuration<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value>,
): Configuration<Value>
export function configuration<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value>,
): Configuration<Value> {
  requireNode(node)
  requireText('name of the configuration', name, 100)
  requireObject(`options of the configuration "${name}"`, options, ['initial'])
  if (options.initial === undefined) {
    throw new InvalidArgumentError(
      `initial of the configuration "${name}" is undefined; expected JSON`,
    )
  }
  requireVersioned(`the configuration "${name}"`, options)
  checkOptionNames(node, `the configuration "${name}"`, options, names)
  return node.part('configuration', name, options, () => createConfiguration(node, name, options))
}

/** For Holdfast's own features. */
interface Internals {
  /** It also bounds the pause after a failed read. */
  readonly pollMs?: number
  /** The console does not list it. */
  readonly isInternal?: boolean
  /**
   * Makes the value follow a store that has lost writes, back to an older value or to `initial`, and is called then. Without it, a
   * process keeps the newest value that it has seen.
   */
  readonly onWritesLost?: (() => void) | undefined
}

export function createConfiguration<Value>(
  node: HoldfastNode,
  name: string,
  options: ConfigurationOptions<Value>,
  { pollMs, isInternal = false, onWritesLost }: Internals = {},
): Configuration<Value> & Part {
  const { runtime, observer } = node
  const backoff = { baseMs: 500, capMs: pollMs ?? 10_000 }
  const subject = `the configuration "${name}"`
  const values = versionedValues(subject, options)
  const calls = trackCalls(node, subject)
  const inOrder = orderByKey()
  const lifecycle = createLifecycle(subject, {
    drain: calls.drain,
    close: () => removeSnapshot?.(),
  })
  const watchers = subscribers()
  const initial = deepCopy(options.initial)
  let current = initial
  /** The version of the record that `current` comes from. */
  let seenVersion = 0n
  let hasRead = false
  const start = openOnce(load)
  const removeSnapshot = isInternal
    ? undefined
    : observer.snapshot(`configurations/${name}`, () => ({ name, version: `${seenVersion}` }))

  /**
   * Makes the record's value the current one. Reads and updates overlap, so the version is checked again after
   * decoding.
   */
  async function adopt(record: ConfigurationRecord | undefined): Promise<void> {
    if (record === undefined || record.version <= seenVersion) return
    const value = await values.read(record.stored)
    if (record.version <= seenVersion) return
    seenVersion = record.version
    hasRead = true
    current = value
    const latest = { version: `${seenVersion}`, seenAtMs: runtime.clock.wallMs(), value }
    seenValues.set(part, [latest, ...seenValuesOf(part)].slice(0, seenValuesMax))
    watchers.notify()
  }

  /**
   * Reads the record. A version below one that was seen before the read means that the store has lost writes, as in a
   * failover.
   */
  async function poll(records: RecordStore): Promise<void> {
    const versionBefore = seenVersion
    const record = await readConfiguration(records, name)
    const hasLostWrites = (record?.version ?? 0n) < versionBefore
    if (!hasLostWrites || onWritesLost === undefined) return adopt(record)
    const value = record === undefined ? initial : await values.read(record.stored)
    if (seenVersion !== versionBefore) return // an update of this process is newer than the read
    seenVersion = record?.version ?? 0n
    current = value
    onWritesLost()
    watchers.notify()
  }

  async function watchLoop(records: RecordStore): Promise<void> {
    const changes = notifier(runtime.timers)
    const unwatch = watchConfigurations(records, changes.notify)
    const { signal } = lifecycle
    const reads = trackOutage(node, {
      task: subject,
      fields: { name },
      failedEvent: 'configurationUnread',
      responseTimeoutMs: 4_000,
      signal,
    })
    // Not the loop's own pause after a failure: a corrected value must be read as soon as it is announced.
    for (let failures = 0; !signal.aborted;) {
      changes.clear()
      try {
        await reads.track(poll(records))
        failures = 0
      } catch {
        failures += 1 // `reads` has reported it
      }
      const pauseMs =
        failures === 0
          ? Math.ceil(untilNextPollMs(runtime.clock.monotonicMs(), pollMs ?? defaultPollMs))
          : backoffMs(backoff, runtime.random, 'configuration-poll', failures)
      await changes.wait({ timeoutMs: pauseMs, signal, background: true })
    }
    unwatch()
  }

  /** @throws if the first read fails, because a process must not start with a stale value. */
  async function load(): Promise<void> {
    // The round trip validates `initial`, and applies the schema's defaults to it.
    const first = await values.read(await values.store(initial))
    if (seenVersion === 0n && options.schema !== undefined) current = first
    const records = await node.port('records')
    await adopt(await readConfiguration(records, name))
    hasRead = true
    runtime.tasks.spawn('configuration', () => watchLoop(records))
  }

  async function computeUpdate(
    change: (present: Value) => Value,
    stored: StoredValue,
  ): Promise<StoredValue> {
    let pending: ValueUpdate<Value>
    try {
      pending = await values.beginUpdate([stored])
    } catch (error) {
      // A function without a parameter does not need the stored value, and so can repair one that fails the schema.
      const isReplaced =
        change.length === 0 && isHoldfastError(error) && error.code === 'schema-mismatch'
      if (!isReplaced) throw error
      return values.store(applyChange(subject, change, undefined as Value))
    }
    return (await pending.write(applyChange(subject, change, pending.value as Value))).stored
  }

  async function update(change: (present: Value) => Value): Promise<Value> {
    lifecycle.stopping.throwIfAborted()
    requireFunction(`change of the configuration "${name}"`, change)
    return calls.run(() => inOrder(name, () => compareAndSet(change)))
  }

  async function compareAndSet(change: (present: Value) => Value): Promise<Value> {
    lifecycle.signal.throwIfAborted()
    const records = await node.port('records')
    for (let conflicts = 0; conflicts < conflictsMax; conflicts += 1) {
      const before = await readConfiguration(records, name)
      const stored = await computeUpdate(change, before?.stored ?? (await values.store(initial)))
      const id = runtime.random.id('configuration-write').slice(0, 16)
      const written = await replaceConfiguration(records, name, before, stored, id)
      if (written === undefined) continue
      try {
        await adopt(written)
        return await values.read(written.stored)
      } catch (error) {
        throw withUnknownOutcome(error) // it is written
      }
    }
    throw new StoreBusyError(`${subject} is changed too often by other processes; try again`)
  }

  const part: Configuration<Value> & Part = {
    current() {
      if (!hasRead) throw unreadError(subject)
      return deepCopy(current)
    },
    ready: () => start(),
    update,
    async *watch(watchOptions) {
      requireOptions('options', watchOptions)
      checkSignalOption(node, `watch() of ${subject}`, watchOptions)
      const { signal } = watchOptions ?? {}
      const stopSignal =
        signal === undefined ? lifecycle.signal : anySignal([signal, lifecycle.signal])
      if (stopSignal.aborted) return
      await untilAborted(start(), stopSignal).catch((error: unknown) => {
        if (!stopSignal.aborted) throw error
      })
      const changes = notifier(runtime.timers)
      const stopListening = watchers.add(changes.notify)
      try {
        while (!stopSignal.aborted) {
          changes.clear()
          yield deepCopy(current)
          await changes.wait({ signal: stopSignal })
        }
      } finally {
        stopListening()
      }
    },
    ...lifecycle.running,
    startsFirst: true,
    start: () => start(),
  }
  return part
}

function unreadError(subject: string): InvalidArgumentError {
  return new InvalidArgumentError(
    `current() of ${subject} was called, but the stored value has not been read yet; await node.start(), or ready() if it is defined later`,
  )
}

function applyChange<Value>(
  subject: string,
  change: (present: Value) => Value,
  present: Value,
): Value {
  let next: Value
  try {
    next = change(present)
  } catch (error) {
    throw escapedError(error)
  }
  // The caller gets the error below instead of the rejection.
  if (!catchRejection(next, () => {})) return next
  throw new InvalidArgumentError(`${subject}: ${promiseMessage}`)
}
