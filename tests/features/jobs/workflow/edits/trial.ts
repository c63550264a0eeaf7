/** Runs a program once: the old code up to a point, then the new code, and the old code again if the run parks. */
import type { HoldfastNode } from 'holdfast'
import { job, type WorkflowCall, workflow } from 'holdfast/jobs'
import { latch } from '../../guarantees/helpers.ts'
import type { Deployed, Fixture } from '../../guarantees/virtual-time.ts'
import { type Execution, type Host, interpret, type Made } from './interpreter.ts'
import type { Program } from './programs.ts'

export type Phase = 'old' | 'new' | 'rollback'

export interface Switch {
  /** The code is switched `afterMs` after so many events of the old code. With 0 ms, that is inside the event. */
  readonly events: number
  readonly afterMs: number
  readonly how: 'stop' | 'kill'
  readonly cancels: boolean
}

export interface Work {
  readonly type: 'start' | 'finish' | 'undo'
  readonly id: string
  readonly phase: Phase
  /** Absent for the work of a child. */
  readonly made?: Made
  readonly result?: string | undefined
}

export interface Trial {
  readonly work: Work[]
  readonly executions: (Execution & { readonly phase: Phase })[]
  /** The times of the events of the old code. */
  readonly eventsAtMs: number[]
  /** What `find` showed between the old code and the new. */
  stored: { readonly label: string; readonly status: string; readonly result?: unknown }[]
  statusAtSwitch?: string
  isCancelled: boolean
  parked?: { readonly cause: string; readonly reason: string }
  /** The calls that `find` showed while the run was parked. */
  storedWhenParked?: Trial['stored']
  status?: string
}

const endStatuses = ['completed', 'failed', 'cancelled']
/** Far longer than any program takes. */
const limitMs = 60_000
const pollMs = 500

const storedOf = (calls: readonly WorkflowCall[] = []): Trial['stored'] =>
  calls.map(({ kind, name, number, status, result }) => ({
    label: `${kind} ${name} #${number}`,
    status,
    result,
  }))

/** @returns a function that runs one trial. Without a switch, the old code runs to its end. */
export function trialsOf(fixture: Fixture, program: Program) {
  const { node, pass } = fixture
  let childWork: (id: string, ms: number) => Promise<string>
  job<{ id: string; ms: number }, string>(node, 'child').consume(
    ({ id, ms }) => childWork(id, ms),
    { concurrency: 16 },
  )
  let count = 0

  return async (at?: Switch): Promise<Trial> => {
    const name = `program-${++count}`
    const trial: Trial = {
      work: [],
      executions: [],
      eventsAtMs: [],
      stored: [],
      isCancelled: false,
    }
    const client = workflow(node, name, { concurrency: 0, ttlMs: 500 }, () => {})
    const signalled = new Set<string>()
    let phase: Phase = 'old'
    let worker: Deployed<unknown>
    let isKilled = false
    const switched = latch()

    function switchNow(): void {
      isKilled = at?.how === 'kill'
      if (isKilled) worker.kill()
      void (isKilled ? pass(1) : worker.node.stop()).then(switched.open)
    }

    function onEvent(): void {
      if (phase !== 'old' || trial.eventsAtMs.push(fixture.nowMs()) !== at?.events) return
      if (at.afterMs === 0) switchNow()
      else void pass(at.afterMs).then(switchNow)
    }

    childWork = async (id, ms) => {
      trial.work.push({ type: 'start', id, phase })
      await pass(ms)
      trial.work.push({ type: 'finish', id, phase })
      return id
    }

    function define(on: HoldfastNode, own: Phase): unknown {
      // A process that is killed inside an event runs on until its next await.
      const isAlive = () => own !== 'old' || !isKilled
      const sleep = (ms: number) =>
        new Promise<void>((done) => on.runtime.timers.schedule(ms, done))
      function log(type: Work['type'], made: Made, result?: string): void {
        if (!isAlive()) return
        trial.work.push({ type, id: made.id, phase: own, made, result })
        onEvent()
      }
      const host: Host = {
        child: job(on, 'child'),
        onExecution: (execution) => trial.executions.push(Object.assign(execution, { phase: own })),
        onProgress: onEvent,
        async work(made, ms) {
          log('start', made)
          await sleep(ms)
          log('finish', made)
        },
        async undo(made, result) {
          log('undo', made, result)
          await sleep(20)
        },
        sendSignal({ id }, signal, afterMs) {
          const payload = `${signal} for ${id}`
          if (signalled.has(payload)) return
          signalled.add(payload)
          void pass(afterMs)
            .then(() => client.signal('run', signal, payload))
            .catch((error) => {
              if (error.code !== 'not-running') throw error
            })
        },
      }
      return workflow(on, name, { ttlMs: 500 }, (_, flow) =>
        interpret(program, own === 'new', host, flow),
      )
    }

    async function deploy(next: Phase): Promise<void> {
      phase = next
      worker = await fixture.deploy((on) => define(on, next))
    }

    async function until(statuses: readonly string[]) {
      for (let waitedMs = 0; ; waitedMs += pollMs) {
        await pass(pollMs)
        const found = await client.find('run')
        trial.status = found?.status
        if (statuses.includes(trial.status ?? '') || waitedMs > limitMs) return found
      }
    }

    await deploy('old')
    await client.begin(null, { id: 'run' })
    if (at === undefined) await until(endStatuses)
    else {
      // Timing varies a little, so a run can have fewer events than the first one had.
      const timer = node.runtime.timers.schedule(limitMs, switchNow)
      await switched.opened
      timer.cancel()
      const found = await client.find('run')
      trial.statusAtSwitch = found?.status
      trial.stored = storedOf(found?.steps)
      trial.isCancelled = at.cancels && (await client.cancel('run'))
      await deploy('new')
      trial.parked = (await until([...endStatuses, 'parked']))?.parked
    }
    if (trial.parked !== undefined) {
      await pass(pollMs)
      await worker.node.stop()
      trial.storedWhenParked = storedOf((await client.find('run'))?.steps)
      await deploy('rollback')
      await until(endStatuses)
    }
    worker.kill()
    return trial
  }
}

/** Inside the last event of every instant, during every wait, and after a slow step has been stored. */
export function pointsOf({ eventsAtMs }: Trial): Pick<Switch, 'events' | 'afterMs'>[] {
  return eventsAtMs.flatMap((atMs, index) => {
    const pauseMs = (eventsAtMs[index + 1] ?? atMs + 1) - atMs
    if (pauseMs === 0) return []
    const delays = [0, ...(pauseMs > 1_200 ? [1_150] : pauseMs > 100 ? [80] : [])]
    return delays.map((afterMs) => ({ events: index + 1, afterMs }))
  })
}
