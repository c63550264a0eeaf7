/** The disturbances that only the soak has. */
import { setTimeout as sleep } from 'node:timers/promises'
import {
  delayCharges,
  replaceWorkers,
  type Scene,
  startBystanders,
  submitUntil,
  times,
} from '../disturbances.ts'
import { type System, stop } from '../system.ts'
import type { Request } from '../workload.ts'
import type { Replicated } from './replicated.ts'

export async function failover(scene: Scene, server: Replicated): Promise<void> {
  const { system, random } = scene
  await startBystanders(scene)
  await delayCharges(scene)
  await scene.disturb(async () => {
    system.submit([...system.mix(), ...system.mix()])
    await sleep(random.between(0, 150))
    await server.failOver()
  })
  await server.rejoin()
}

/** A run of each changing workflow, which begins on the revision `from` and gets its signal on `to`. */
const runs = (
  { request }: System,
  from: number,
  to: number,
  fields: Partial<Request> = {},
): Request[] => [
  request('checkout', { ...fields, result: [`before-${from}`, `after-${to}`] }),
  request('refund', { ...fields, version: from, result: [`before-${from}`, `after-${from}`] }),
]

/** Runs that spend the deploy waiting for their signal, or inside their first step. */
async function startRunsInFlight({ system, gate }: Scene, to: number): Promise<void> {
  const from = system.code.revision
  await Promise.all([
    submitUntil(system, 'step-resolved', [
      ...runs(system, from, to, { signalGate: gate }),
      system.request('order', { signalGate: gate }),
    ]),
    submitUntil(system, 'started', runs(system, from, to, { input: { gate } })),
  ])
}

export async function codeDeploy(scene: Scene): Promise<void> {
  const { system, random, gate } = scene
  const { request, code } = system
  const next = code.revision + 1
  await startRunsInFlight(scene, next)
  await scene.disturb(async () => {
    code.revision = next
    let count = 0
    await replaceWorkers(system, async () => {
      const signalGate = `${gate}-${++count}`
      // Either revision may take these, so their results are only compared with their effects.
      system.submit(times(4, () => request('checkout', { signalGate, result: undefined })))
      system.submit([
        request('refund', {
          signalGate,
          version: next,
          result: [`before-${next}`, `after-${next}`],
        }),
      ])
      await sleep(1_000)
      system.deployment.open(signalGate)
      await sleep(random.between(0, 2_000))
    })
    system.submit(runs(system, next, next))
    await system.probe()
  })
}

/** Replaces every process with one of `build`, whose first worker migrates the store. The workflows do not change. */
export async function upgrade(scene: Scene, build: string): Promise<void> {
  const { system } = scene
  const oldWeb = system.web
  await system.probe()
  await startBystanders(scene)
  await startRunsInFlight(scene, system.code.revision)
  await scene.disturb(async () => {
    system.code.build = build
    await replaceWorkers(system, async () => {
      await Promise.all([system.probe(), sleep(15_000)])
      if (system.web === oldWeb) await system.startWeb('sender')
    })
    await system.startResident()
  })
  await system.settle()
  await stop(oldWeb)
}
