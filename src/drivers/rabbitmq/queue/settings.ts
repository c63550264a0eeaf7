/**
 * Stores the settings of a queue as a single message in a companion queue. Receiving that message acts as a lock, and the
 * holder publishes the next version before it acknowledges the old one. Reads also republish it, because a requeue counts
 * against the delivery limit.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { outcomeOf, UnavailableError } from '../../../core/errors/errors.ts'
import type { QueueSettings } from '../../../core/ports/queue-store.ts'
import { sleep } from '../../../core/runtime/sleep.ts'
import { queueDefaults } from '../../shared/queue-arguments.ts'
import type { AmqpChannel, AmqpMessage } from '../client.ts'
import { isForbidden } from '../errors.ts'
import type { Broker } from './broker.ts'

export interface StoredSettings extends QueueSettings {
  readonly version: number
  /** The delay steps that have a queue. */
  readonly waitSteps: readonly number[]
}

/**
 * The queue works without its register. If RabbitMQ refuses access or blocks publishers, that is reported, and the calls
 * give what this process knows. Its changes are stored by a later call.
 */
export interface SettingsRegister {
  /** Makes the register if there is none. */
  update(wanted: Partial<QueueSettings>): Promise<StoredSettings>
  addStep(step: number): Promise<unknown>
  /** May be a second old. @param isOptional the user needs no access, so a refusal is not reported. */
  read(isOptional: boolean): Promise<StoredSettings>
  hasStep(step: number): boolean
}

/** Readers hold the message only briefly. */
const retryMs = 20
/** A register that stays empty for longer than a dead reader's connection lasts was never initialized. */
const abandonedMs = 20_000
const freshMs = 1_000
/** Each read of a user who cannot write uses up a delivery. */
const refusedMs = 3_600_000

export function settingsRegister(broker: Broker, register: string): SettingsRegister {
  const { commands, publisher, runtime } = broker
  const { clock, timers } = runtime
  const outage = broker.outages(`keeping the settings in the RabbitMQ queue "${register}"`)
  /** The settings as last read or written, or the defaults. */
  let cached: StoredSettings = { ...queueDefaults, version: 0, waitSteps: [] }
  /** Changes that are not stored yet. `update` replaces the object, so a save can tell whether more arrived meanwhile. */
  let unsaved: Partial<QueueSettings> = {}
  /** The delay steps that this process added. Every save merges them in. */
  const steps = new Set<number>()
  /** Until then `read` answers from `cached`. Negative infinity before the first attempt has ended. */
  let freshUntilMs = Number.NEGATIVE_INFINITY

  function withLocalChanges(stored: StoredSettings): StoredSettings {
    const next = { ...stored, ...unsaved, waitSteps: [...new Set([...stored.waitSteps, ...steps])] }
    const isSame = JSON.stringify(next) === JSON.stringify(stored)
    return isSame ? stored : { ...next, version: stored.version + 1 }
  }

  /** @returns `false` while another process has it. A failure closes the channel, which requeues what was taken. */
  async function readAndReplace(channel: AmqpChannel, isNew: boolean): Promise<boolean> {
    const held: AmqpMessage[] = []
    for (let next = await channel.get(register); next; next = await channel.get(register)) {
      held.push(next)
    }
    // After a crash between the two steps there are two versions.
    const stored = held.map(parseSettings).sort((item, other) => other.version - item.version)[0]
    if (stored === undefined && !isNew) return false
    const saving = unsaved
    cached = withLocalChanges(stored ?? cached)
    const content = Buffer.from(JSON.stringify(cached))
    const message = { content, properties: { headers: { holdfast: '' } } }
    const sent = await publisher.sendNow({ exchange: '', routingKey: register }, message)
    if (sent !== 'stored') throw new UnavailableError(`RabbitMQ did not store "${register}"`)
    for (const item of held) channel.ack(item)
    if (unsaved === saving) unsaved = {}
    return true
  }

  async function sync(isOptional = false): Promise<StoredSettings> {
    try {
      const isCreated = await commands.ensureQueue(register)
      const beganMs = clock.monotonicMs()
      // The first read is worth a delivery. Later ones wait for the end of an alarm.
      while (!publisher.isBlocked() || freshUntilMs === Number.NEGATIVE_INFINITY) {
        const isNew = isCreated || clock.monotonicMs() - beganMs > abandonedMs
        if (await commands.run((channel) => readAndReplace(channel, isNew))) {
          outage.recovered()
          break
        }
        if (publisher.isBlocked()) break
        await sleep(timers, retryMs)
      }
      freshUntilMs = clock.monotonicMs() + freshMs
    } catch (error) {
      const isRefused = isForbidden(error)
      if (!isRefused && !publisher.isBlocked()) throw notApplied(error)
      if (!(isRefused && isOptional)) outage.failed(error)
      freshUntilMs = clock.monotonicMs() + (isRefused ? refusedMs : freshMs)
    }
    return withLocalChanges(cached)
  }

  return {
    update(wanted) {
      unsaved = { ...unsaved, ...wanted }
      return sync()
    },
    addStep(step) {
      steps.add(step)
      return sync()
    },
    read: async (isOptional) =>
      clock.monotonicMs() < freshUntilMs ? withLocalChanges(cached) : sync(isOptional),
    hasStep: (step) => steps.has(step) || cached.waitSteps.includes(step),
  }
}

/** The caller's message has not been sent, even if the outcome for the register is unknown. */
const notApplied = (error: unknown): unknown =>
  outcomeOf(error) === 'unknown'
    ? new UnavailableError(errorMessage(error), { cause: error })
    : error

const parseSettings = ({ content }: AmqpMessage): StoredSettings =>
  JSON.parse(new TextDecoder().decode(content)) as StoredSettings
