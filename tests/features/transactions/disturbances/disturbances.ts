/** The disturbances. Each waits until it has work in flight to act on, and throws if it meets none. */
import { EventEmitter, once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Random } from '../../jobs/disturbances/workload.ts'
import { query } from './databases.ts'
import type { Call, Interceptor } from './proxy.ts'
import { type Member, type System, untilNone } from './system.ts'
import { isMessage, legNames, type Protocol, phases, protocols, type Transfer } from './workload.ts'

export const untilEnded = (system: System): Promise<void> =>
  untilNone('not ended', () => system.inFlight().map(({ id }) => id))

/** Whether to hold this call. An undecided transfer is held at the response for one of its legs. */
function isHoldPoint({ protocol, caller }: Transfer, call: Call, leg: string): boolean {
  if (call.service === 'checkpoint') return call.operation === caller
  if (caller === 'free' || call.operation === 'register') return false
  if (isMessage(protocol)) return true
  const isFirstPhase = call.operation === 'try' || call.operation === 'action'
  if (caller === 'undecided') return isFirstPhase && call.leg === leg
  return !isFirstPhase || (protocol === 'saga' && call.leg === 'fee')
}

/** Runs `action` while a transfer of each protocol is held in each phase. @returns the decided ones. */
export async function whileHeld(
  system: System,
  random: Random,
  action: () => Promise<unknown>,
  chosen: readonly Protocol[] = protocols,
): Promise<Transfer[]> {
  const { controls, outcomes } = system
  const leg = random.pick(legNames)
  const caught = new Set<Transfer>()
  const gate = new EventEmitter()
  const opened = once(gate, 'open')
  controls.intercept = async (call) => {
    const transfer = outcomes.get(call.id)?.transfer
    if (!transfer || !isHoldPoint(transfer, call, leg)) return call.deliver()
    const reply = transfer.caller === 'undecided' ? await call.deliver() : undefined
    caught.add(transfer)
    await opened
    return reply ?? call.deliver()
  }
  const held = () => system.inFlight().filter((transfer) => caught.has(transfer))
  const callers = chosen.flatMap((protocol) => phases.map((phase) => `${protocol}-${phase}`))
  const missing = () => callers.filter((caller) => !held().some(({ id }) => id.startsWith(caller)))
  try {
    await system.loadUntilNone('nothing in flight', missing)
    // The free callers meet the disturbance at arbitrary points. A held transfer may time out meanwhile.
    controls.loaded = chosen
    await sleep(random.between(100, 300))
    await untilNone('nothing in flight', missing)
    await action()
    return held().filter(({ caller }) => caller === 'decided')
  } finally {
    controls.loaded = []
    controls.intercept = undefined
    gate.emit('open')
  }
}

const faultTargets = [
  ...['register', 'try', 'confirm', 'cancel'].map((operation) => `tcc ${operation}`),
  ...['action', 'commit', 'rollback'].map((operation) => `xa ${operation}`),
  'saga action',
  'saga compensate',
  'message action',
  'outbox action',
]

/** Applies `fault` to some of the calls, until it has met every operation twice. */
async function disturbCalls(system: System, random: Random, fault: Interceptor): Promise<void> {
  const hits = new Map<string, number>()
  const isMissing = (target: string) => (hits.get(target) ?? 0) < 2
  system.controls.intercept = (call) => {
    const target = `${call.id.split('-')[0]} ${call.operation}`
    const percent = isMissing(target) ? 70 : 5
    if (call.service === 'checkpoint' || random.between(1, 100) > percent) return call.deliver()
    hits.set(target, (hits.get(target) ?? 0) + 1)
    return fault(call)
  }
  await system.loadUntilNone('no call met', () => faultTargets.filter(isMissing))
  system.controls.intercept = undefined
}

/** A database that is down for one process and back for another is a partition, which three-phase commit rules out. */
const partitionTolerant = protocols.filter((protocol) => protocol !== '3pc')

async function kill(system: System, random: Random, victims: Member[]): Promise<void> {
  await whileHeld(system, random, () =>
    Promise.all(victims.map((victim) => system.stop(victim, 'SIGKILL'))),
  )
  await Promise.all(victims.map(({ role }) => system.start(role)))
}

async function restart(system: System, random: Random, name: 'postgres' | 'westServer') {
  await whileHeld(system, random, () => system.databases[name].kill(), partitionTolerant)
  await system.databases[name].restart()
}

export const disturbances: Record<string, (system: System, random: Random) => Promise<unknown>> = {
  'coordinator-kill': (system, random) =>
    kill(system, random, system.inRole('coordinator').slice(0, 1)),
  'participant-kill': (system, random) =>
    kill(system, random, ['east', 'west'].flatMap(system.inRole)),
  'postgres-restart': (system, random) => restart(system, random, 'postgres'),
  'west-restart': (system, random) => restart(system, random, 'westServer'),

  'lost-calls': (system, random) =>
    disturbCalls(system, random, async (call) => {
      if (random.pick(['request', 'response']) === 'response') await call.deliver()
      return undefined
    }),

  'doubled-calls': (system, random) =>
    disturbCalls(system, random, (call) => random.pick([call.deliver(), call.deliver()])),

  async 'late-calls'(system, random) {
    const late: Call[] = []
    await disturbCalls(system, random, async (call) => void late.push(call))
    await untilEnded(system)
    await Promise.all(random.shuffled(late).map((call) => call.deliver()))
  },

  async 'long-outage'(system, random) {
    const { postgres, westServer } = system.databases
    const shortenBackoff = (isShort: boolean) =>
      Promise.all(system.inRole('coordinator').map((one) => one.call('shortenBackoff', isShort)))
    const decided = await whileHeld(
      system,
      random,
      async () => {
        system.controls.loaded = []
        await shortenBackoff(true)
        await westServer.kill()
        await query(postgres.url, 'alter database east allow_connections false')
        await untilNone('still connected', () =>
          query(
            postgres.url,
            `select pg_terminate_backend(pid) from pg_stat_activity where datname = 'east'`,
          ),
        )
      },
      partitionTolerant,
    )
    for (const transfer of decided.filter(({ protocol }) => !isMessage(protocol))) {
      await untilNone('not parked', async () => {
        const view = await system.ask<{ status: string }>('find', transfer)
        return view?.status === 'parked' ? [] : [`${transfer.id} ${JSON.stringify(view)}`]
      })
    }
    await westServer.restart()
    await query(postgres.url, 'alter database east allow_connections true')
    await untilEnded(system)
    await shortenBackoff(false)
  },

  async 'second-log'(system, random) {
    const second = await system.start('second-log')
    const report = /^branch(Orphaned|Recovered) .*2pc-decided/
    await whileHeld(system, random, () =>
      untilNone('no prepared branch met', async () =>
        (await second.call('hasReported', report)) ? [] : [second.name],
      ),
    )
    await untilEnded(system)
    await system.stop(second, 'SIGTERM')
  },

  async deploy(system, random) {
    const old = ['coordinator', 'east', 'west'].flatMap(system.inRole)
    system.controls.version += 1
    await Promise.all(old.map(({ role }) => system.start(role)))
    await whileHeld(system, random, () =>
      Promise.all(old.map((member) => system.stop(member, 'SIGTERM'))),
    )
  },
}
