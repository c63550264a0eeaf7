/**
 * The Runtime that a simulated process is given. Each part belongs to one incarnation: once that is
 * dead, calls do nothing and their promises never settle.
 */

import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import type { Timers } from '../../../core/runtime/clock.ts'
import type { RandomSource } from '../../../core/runtime/random.ts'
import type { Probe, Runtime } from '../../../core/runtime/runtime.ts'
import type { Tasks } from '../../../core/runtime/tasks.ts'
import { randomStream } from '../network/network-conditions.ts'
import { createDraws, type Draws, drawId, hashText, mix } from '../seeded-random.ts'
import type { SimulationContext } from '../simulation-context.ts'
import type { Incarnation } from './incarnation.ts'
import type { MachineClock } from './machine-clock.ts'
import { pendingMsMax } from './pending-work.ts'
import type { SimulatedMachine } from './types.ts'

const centuryMs = 100 * 366 * 86_400_000

function throwMissing(): never {
  throw new CapabilityMissingError('this world has no cryptography; expected one that runs on Node')
}
const noCryptography = {
  deriveKey: throwMissing,
  hmac: throwMissing,
  encrypt: throwMissing,
  decrypt: throwMissing,
}

export function createRuntime(
  core: SimulationContext,
  machine: SimulatedMachine,
  process: string,
  owner: Incarnation,
  taskFailed: (name: string, error: unknown) => void,
): Runtime {
  return {
    identity: {
      machine: machine.name,
      process,
      incarnation: drawId(createDraws(mix(owner.key, 1))),
    },
    clock: machine.clock.clock,
    timers: trackIdleTimers(createTimers(core, machine.clock, owner), owner),
    random: createRandom(owner),
    cryptography: core.platform.cryptography ?? noCryptography,
    network: machine.network(owner),
    disk: machine.disk(owner),
    sql: machine.sql(owner),
    tasks: createTasks(taskFailed),
    probe: createProbe(core, owner),
  }
}

function trackIdleTimers({ defer, schedule }: Timers, owner: Incarnation): Timers {
  return {
    defer,
    schedule(delayMs, callback, options) {
      if (options?.background !== true && !(delayMs > pendingMsMax))
        return schedule(delayMs, callback)
      let isPending = true
      owner.idleTimers++
      function untrack(): void {
        if (isPending) owner.idleTimers--
        isPending = false
      }
      const timer = schedule(delayMs, () => {
        untrack()
        callback()
      })
      return {
        cancel() {
          untrack()
          timer.cancel()
        },
      }
    },
  }
}

function createTimers(core: SimulationContext, clock: MachineClock, owner: Incarnation): Timers {
  const jitter = core.conditions.rough ? randomStream(owner.key, 'timers') : undefined
  return {
    defer: (callback) => void core.scheduler.after(owner, 0, 'timer', callback),
    schedule(delayMs, callback) {
      const delay = Number.isNaN(delayMs) ? 0 : Math.min(Math.max(delayMs, 0), centuryMs)
      // A loaded event loop fires late: mostly by little, sometimes by a few milliseconds.
      const word = jitter === undefined ? 0 : jitter.word()
      const lateUs = (word & 15) === 15 ? (word >>> 8) % 4_000 : (word >>> 8) % 200
      const countedUs = Math.ceil(delay * 1_000)
      if (jitter === undefined) {
        const event = core.scheduler.after(owner, countedUs, 'timer', callback)
        return { cancel: () => core.scheduler.cancel(event) }
      }
      const dueUs = clock.monotonicUs() + countedUs
      const { bootId } = clock.clock
      // If the clock has slowed or stopped in the meantime, the timer is rescheduled.
      const due = (): void => {
        const leftUs = clock.clock.bootId === bootId ? dueUs - clock.monotonicUs() : 0
        if (leftUs < 1) callback()
        else event = core.scheduler.after(owner, clock.trueUs(leftUs), 'timer', due)
      }
      let event = core.scheduler.after(owner, clock.trueUs(countedUs) + lateUs, 'timer', due)
      return { cancel: () => core.scheduler.cancel(event) }
    },
  }
}

function createRandom(owner: Incarnation): RandomSource {
  const streams = new Map<string, Draws>()
  function stream(label: string): Draws {
    let draws = streams.get(label)
    if (draws === undefined) {
      draws = createDraws(mix(owner.key, hashText(label)))
      streams.set(label, draws)
    }
    return draws
  }
  return {
    fraction: (label) => stream(label).fraction(),
    bytes(label, length) {
      const draws = stream(label)
      const bytes = new Uint8Array(length)
      for (let index = 0; index < length; index++) bytes[index] = draws.word() & 255
      return bytes
    },
    id: (label) => drawId(stream(label)),
  }
}

function createTasks(failed: (name: string, error: unknown) => void): Tasks {
  return {
    spawn(name, work) {
      // Started in a microtask, so that a synchronous throw is a failure of the task alone.
      Promise.resolve()
        .then(work)
        .catch((error: unknown) => failed(name, error))
    },
  }
}

/** Prevents a bigint in a note from failing the run. */
const bigintReplacer = (_key: string, value: unknown): unknown =>
  typeof value === 'bigint' ? String(value) : value

function createProbe(core: SimulationContext, owner: Incarnation): Probe {
  const streams = new Map<string, Draws | undefined>()
  return {
    note(kind, data) {
      if (!owner.alive) return
      const text = data === undefined ? '' : JSON.stringify(data, bigintReplacer)
      core.trace.note(core.scheduler.nowUs(), owner.name, kind, text)
      if (core.recorder === undefined) return
      core.recorder.mark('note', owner.name, text === '' ? kind : `${kind} ${text}`)
      const { term, role } = (data ?? {}) as { readonly term?: unknown; readonly role?: unknown }
      if (typeof term === 'number' && typeof role === 'string') {
        core.recorder.role(owner.name, term, role)
      }
    },
    // Each label is enabled in a quarter of the runs, and then fires on a quarter of its calls.
    chance(label) {
      if (!core.conditions.rough) return false
      if (!streams.has(label)) {
        const isEnabled = randomStream(core.key, `awake: ${label}`).happens(0.25)
        streams.set(label, isEnabled ? randomStream(owner.key, `chance: ${label}`) : undefined)
      }
      return streams.get(label)?.happens(0.25) ?? false
    },
  }
}
