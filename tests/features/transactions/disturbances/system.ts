/** The processes, and callers that each begin a transfer when their last one has ended. */
import { setTimeout as sleep } from 'node:timers/promises'
import { deployment, type TestProcess, within } from '../../jobs/disturbances/processes.ts'
import { build } from '../../jobs/disturbances/run.ts'
import { seededRandom } from '../../jobs/disturbances/workload.ts'
import type { Outcome } from './checker.ts'
import type { Databases } from './databases.ts'
import { type Interceptor, startProxy } from './proxy.ts'
import {
  type Caller,
  createTransfer,
  isMessage,
  type Protocol,
  phases,
  protocols,
} from './workload.ts'

export type Role = 'coordinator' | 'east' | 'west' | 'second-log'
export type Member = TestProcess & { readonly role: Role; readonly port: number }
export type System = Awaited<ReturnType<typeof startSystem>>

/** Only guards against hanging. */
const patienceMs = Number(process.env.HOLDFAST_PATIENCE_MS ?? 180_000)

/** Waits until `list` is empty, and otherwise throws what is left. */
export async function untilNone(
  what: string,
  list: () => string[] | Promise<string[]>,
): Promise<void> {
  let left: string[] = []
  await within(patienceMs, async () => {
    left = await list()
    return left.length === 0
  })
  if (left.length > 0) throw new Error(`${what}: ${left.slice(0, 20).join('; ')}`)
}

export async function startSystem(databases: Databases, seed: number) {
  const deployed = deployment(new URL('bank.live-child.mjs', import.meta.url))
  const members = new Set<Member>()
  const outcomes = new Map<string, Outcome>()
  const delivered = new Set<string>()
  /** What the disturbances change. */
  const controls = {
    /** What the next process that starts will run. */
    build,
    version: 2,
    ttlMs: 2_000,
    /** The index of the coordinator that gets the callers' requests. */
    coordinator: 0,
    /** Multiplies each caller's pause between transfers. */
    slowdown: 1,
    /** Their callers begin transfers. */
    loaded: [] as readonly Protocol[],
    intercept: undefined as Interceptor | undefined,
  }
  let [starts, isDisposed] = [0, false]
  /** Oldest first. The oldest gets the calls, except that the newest coordinator registers joined branches. */
  const inRole = (role: string) => [...members].filter((member) => member.role === role)
  const proxy = await startProxy(
    (service) => inRole(service).at(service === 'coordinator' ? -1 : 0)?.port,
    async (call) => {
      const reply = await (controls.intercept?.(call) ?? call.deliver())
      if (reply?.status === 200) delivered.add(call.id)
      return reply
    },
  )

  async function start(role: Role): Promise<Member> {
    const process = await deployed.start({
      ...databases.settings,
      ...(role === 'second-log' && { url: databases.secondLog }),
      name: `${role}-${++starts}`,
      build: controls.build,
      role,
      proxy: proxy.url,
      version: controls.version,
      ttlMs: controls.ttlMs,
    })
    const member = { ...process, role, port: await process.call<number>('port') }
    members.add(member)
    void member.exited.then(() => members.delete(member))
    return member
  }

  /** @returns `undefined` if the call failed. */
  const ask = async <Value>(command: string, ...args: unknown[]) =>
    inRole('coordinator')
      .at(controls.coordinator)
      ?.call<Value>(command, ...args)
      .catch(() => undefined)

  async function complete({ transfer, told }: Outcome): Promise<void> {
    if (isMessage(transfer.protocol)) {
      told.push((await ask<string>('send', transfer)) ?? 'unknown')
      while (told[0] === 'committed' && !delivered.has(transfer.id) && !isDisposed) await sleep(50)
      return
    }
    const stages = transfer.caller === 'undecided' ? ['ended'] : ['decided', 'ended']
    while (told.length < stages.length && !isDisposed) {
      const end = await ask<{ status: string }>('run', transfer, stages[told.length])
      if (end === undefined) await sleep(200)
      else told.push(end.status)
    }
  }

  async function runCaller(protocol: Protocol, caller: Caller): Promise<void> {
    const random = seededRandom(seed, `${protocol} ${caller}`)
    for (let count = 1; !isDisposed; await sleep(controls.slowdown * random.between(20, 200))) {
      if (!controls.loaded.includes(protocol)) continue
      const outcome: Outcome = {
        transfer: createTransfer(seed, protocol, caller, count++),
        told: [],
      }
      const startMs = performance.now()
      outcomes.set(outcome.transfer.id, outcome)
      await complete(outcome)
      outcome.durationMs = performance.now() - startMs
    }
  }

  for (const protocol of protocols) {
    for (const caller of [...phases, 'free'] as const) void runCaller(protocol, caller)
  }
  return {
    databases,
    deployed,
    controls,
    outcomes,
    inRole,
    start,
    ask,
    /** Waits until nothing is missing. Each entry begins with a protocol, and only those get load, which saves CPU time. */
    loadUntilNone: (what: string, listMissing: () => string[]) =>
      untilNone(what, () => {
        const missing = listMissing()
        controls.loaded = protocols.filter((name) =>
          missing.some((entry) => entry.startsWith(name)),
        )
        return missing
      }),
    stop(member: Member, signal: 'SIGKILL' | 'SIGTERM') {
      members.delete(member)
      return member.signal(signal)
    },
    inFlight: () =>
      [...outcomes.values()].flatMap(({ transfer, durationMs }) =>
        durationMs === undefined ? transfer : [],
      ),
    async [Symbol.asyncDispose]() {
      isDisposed = true
      members.clear()
      await deployed[Symbol.asyncDispose]()
      proxy[Symbol.dispose]()
    },
  }
}
