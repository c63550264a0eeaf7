/**
 * The runtime of a process under test: virtual time and storage in memory. Network, disk and threads are real.
 */
import type { Timers } from '../../core/runtime/clock.ts'
import type { RandomSource } from '../../core/runtime/random.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { createDraws, type Draws, drawId, hashText, mix } from '../simulator/seeded-random.ts'
import { nodeScope, type Scope } from './scopes.ts'
import { newSalt, type TestMachine } from './test-machine.ts'

export interface TestRuntimeOptions {
  readonly real: Runtime
  /** Makes ids repeatable. Jitter always is. */
  readonly seed: number | undefined
  isAlive(): boolean
  note(kind: string, data: unknown): void
}

const delayMsMax = 100 * 366 * 86_400_000

/** @returns the runtime of features, and that of drivers, whose timers are never the test's. */
export function testRuntimes(
  machine: TestMachine,
  { real, seed, isAlive, note }: TestRuntimeOptions,
): { readonly runtime: Runtime; readonly ofDrivers: Runtime } {
  const { scopes, timeline, store } = machine
  const timers = createTimers(machine, isAlive, () => scopes.current())
  const runtime: Runtime = {
    ...real,
    clock: timeline.clock,
    leaseClock: timeline.leaseClock,
    timers,
    random: createRandom(real.random, seed),
    sql: store.engine(isAlive, (callback) => timers.deferIsolated(callback)),
    tasks: {
      spawn(name, work) {
        if (isAlive()) real.tasks.spawn(name, () => scopes.run(nodeScope, work))
      },
    },
    runSalt: newSalt,
    idSuffix: machine.idSuffix,
    probe: { note, chance: () => false },
  }
  return {
    runtime,
    ofDrivers: { ...runtime, timers: createTimers(machine, isAlive, () => nodeScope) },
  }
}

function createTimers(
  { scopes, timeline, pacer }: TestMachine,
  isAlive: () => boolean,
  getScope: () => Scope,
): Required<Timers> {
  const defer = (callback: () => void): void => pacer.defer(() => isAlive() && callback())
  return {
    defer,
    deferIsolated: (callback) => scopes.runDetached(() => defer(callback)),
    runIsolated: (work) => scopes.runDetached(work, scopes.current()),
    schedule(delayMs, callback, { background = false } = {}) {
      const scope = getScope()
      let endWait = background ? undefined : scopes.beginWait(scope)
      if (!isAlive()) return { cancel() {} }
      const finishWait = (): void => {
        endWait?.()
        endWait = undefined
      }
      const inMs = delayMs > 0 ? Math.min(delayMs, delayMsMax) : 0
      const timer = timeline.add(inMs, scope, background, () => {
        if (!isAlive()) return
        finishWait()
        // A background timer that sets itself again belongs to the node, not to the caller that first needed it.
        scopes.run(background ? nodeScope : scope, callback)
      })
      pacer.wake()
      return {
        cancel() {
          finishWait()
          timer.cancel()
        },
      }
    },
  }
}

function createRandom(real: RandomSource, seed: number | undefined): RandomSource {
  const streams = new Map<string, Draws>()
  function stream(label: string): Draws {
    const draws = streams.get(label) ?? createDraws(mix(seed ?? 0, hashText(label)))
    streams.set(label, draws)
    return draws
  }
  return {
    fraction: (label) => stream(label).fraction(),
    bytes: real.bytes,
    id: seed === undefined ? real.id : (label) => drawId(stream(label)),
  }
}
