/**
 * The scenario of atomic commits. Three processes move money by TCC and two-phase commit, and cancel some transfers.
 * Besides the world's faults, processes die and stand still right at their writes, also while they recover, and banks
 * crash. Three-phase commit runs in the seeds whose banks stay up: it promises nothing beyond that.
 *
 * The checkers:
 *   books      Each transfer is booked in both banks or in neither, as its end says, and nothing stays held.
 *   two-ends   Everybody hears the same end.
 *   ends       After healing, every transfer ends.
 */

import { type Runtime, sleep } from '../../../src/api/runtime.ts'
import { isHoldfastError } from '../../../src/core/errors/errors.ts'
import type { End } from '../../../src/core/ports/durable.ts'
import type { Process } from '../../../src/testing/simulator/world.ts'
import type { World } from '../../../src/testing/world.ts'
import { started } from '../outbox/outbox.sim.ts'
import type { FailPoint } from './bank-model.sim.ts'
import {
  type Banks,
  banksOf,
  faultInBooks,
  logWith,
  protocols,
  type Transfers,
  transfers,
} from './transfers.sim.ts'

const workMs = 6_000
const pauseMs = 3_000

export function commitScenario(): (world: World) => void {
  return (world) => {
    const banks = banksOf(world)
    const engine = world.embedded()
    const banksCrash = world.seed % 2 === 0
    const used = protocols.filter((protocol) => protocol !== 'three-phase' || !banksCrash)
    const begun = new Map<string, { way: number; heard?: End['status'] }>()

    for (const name of ['a', 'b', 'c']) {
      const process: Process = world.machine(name).process('bank', async (runtime) => {
        const point = faultsAtWrites(world, runtime, process, banksCrash ? banks : [])
        const node = world.node(runtime, { records: logWith(engine, point) })
        const all = used.map((protocol) => transfers(node, protocol, banks, point))
        await started(node, runtime)
        const roll = (sides: number) => Math.floor(runtime.random.fraction('transfer') * sides)
        while (world.nowMs() < workMs) {
          const [id, protocol] = [`t${begun.size}`, roll(all.length)]
          const transfer = all[protocol] as Transfers
          begun.set(id, { way: protocol })
          const running = transfer.run({ id, isRefused: roll(5) === 0 }, { id })
          running.then(({ status }) => begun.set(id, { way: protocol, heard: status }), unlessOurs)
          await sleep(runtime.timers, roll(400))
          if (roll(6) === 0) await transfer.cancel(id, 'changed my mind').catch(unlessOurs)
        }
        await sleep(runtime.timers, 86_400_000)
      })
    }

    world.afterHealing('ends', async (runtime) => {
      const node = world.node(runtime)
      const all = used.map((protocol) => transfers(node, protocol, banks))
      await started(node, runtime)
      await sleep(runtime.timers, Math.max(0, workMs - world.nowMs()) + 2 * pauseMs)
      for (const [id, { way: protocol, heard }] of begun) {
        const transfer = all[protocol] as Transfers
        if ((await transfer.find(id)) === undefined) await transfer.cancel(id, 'never begun')
        const { status } = await transfer.wait(id)
        world.reached(`${used[protocol]} ${status}`)
        if (status !== (heard ?? status))
          world.fail('two-ends', `${id} was ${heard}, and is ${status}`)
        const fault = faultInBooks(banks, id, status)
        if (fault !== undefined) world.fail('books', fault)
      }
      await node.stop()
    })
  }
}

function unlessOurs(error: unknown): void {
  if (!isHoldfastError(error) || error.outcome === 'invalid') throw error
}

function faultsAtWrites(
  world: World,
  { random, timers }: Runtime,
  process: Process,
  banks: Banks | readonly [],
): FailPoint {
  return async (label) => {
    if (world.nowMs() > workMs) return
    const randomFraction = random.fraction('fail-point')
    if (randomFraction < 0.015) {
      process.kill()
      process.restart()
      await new Promise(() => {})
    } else if (randomFraction < 0.02) {
      process.pause(pauseMs)
      await sleep(timers, 1)
    } else if (randomFraction < 0.04) {
      banks.find(({ model }) => label.includes(model.name))?.model.crash(300)
    }
  }
}
