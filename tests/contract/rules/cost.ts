/**
 * Rule 7. An operation costs what it touches. Ten times the other data, or one key with most of it, does not multiply that.
 */
import { promiseHooks } from 'node:v8'
import {
  check,
  collectGarbage,
  eventually,
  names,
  pause,
  succeeds,
  time,
} from '../harness/checks.ts'
import { meter } from '../harness/meter.ts'
import type { Rule } from '../harness/plan.ts'
import type { Scene } from '../harness/scene.ts'
import { query } from '../harness/servers.ts'
import type { SimulatedScene } from '../harness/simulated-scene.ts'

const sizes = { small: 20, large: 200 }
const samples = 10

/** Postgres publishes the counts of a session when it ends. The other engines have none for one database. */
export async function rowsRead({ engine, url }: Pick<Scene, 'engine' | 'url'>): Promise<number> {
  if (engine !== 'postgres') return 0
  const others = `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE datname = current_database() AND pid <> pg_backend_pid() AND backend_type = 'client backend'`
  await eventually(async () => (await query(url, others)).length === 0, 'sessions stayed open')
  const [{ rows }] = await query(
    url,
    'SELECT sum(seq_tup_read + coalesce(idx_tup_fetch, 0)) AS rows FROM pg_stat_user_tables',
  )
  return Number(rows)
}

async function growAndMeasure(scene: Scene, phase: string, added: number) {
  const { keys, callers = 40 } = scene.probe
  const keyOf = (id, isHot) => (keys && isHot ? 'hot' : id)
  const filler = await scene.start()
  for (const ids = names(`${phase}-data`, added); ids.length > 0;) {
    await Promise.all(
      ids
        .splice(0, Math.min(20, callers))
        .map((id, at) => filler.complete(keyOf(id, at % 3 > 0), id)),
    )
  }
  await filler.node.stop()
  const rowsBefore = await rowsRead(scene)
  const network = await meter(scene)
  const own = await scene.start({ url: network.url })
  const costs = { cold: [], hot: [] }
  for (const [at, id] of names(phase, samples).entries()) {
    network.roundTrips = network.bytes = 0
    await own.complete(keyOf(id, at % 2), id)
    costs[at % 2 ? 'hot' : 'cold'].push({ ...network })
  }
  await own.node.stop()
  return { ...costs, rows: ((await rowsRead(scene)) - rowsBefore) / samples }
}

/**
 * Ten times the concurrent calls must not multiply the cost of one. Promises stand in for processor time, because their number
 * is the same on every machine.
 * @param burst makes this many calls at once, and waits for their work.
 */
export async function checkCostOfCallers(
  scene: SimulatedScene,
  burst: (callers: number) => Promise<unknown>,
) {
  async function costOfOne(callers: number) {
    let promises = 0
    scene.roundTrips = scene.bytes = 0
    const stopCounting = promiseHooks.onInit(() => void promises++)
    await succeeds(burst(callers), `one of ${callers} calls`, 600_000).finally(stopCounting)
    return {
      promises: promises / callers,
      roundTrips: scene.roundTrips / callers,
      bytes: scene.bytes / callers,
    }
  }
  const [few, many] = [await costOfOne(50), await costOfOne(500)]
  // Work that finds no free slot costs a few more steps. A quadratic cost grows over sixfold.
  for (const unit of ['promises', 'roundTrips', 'bytes']) {
    check(
      many[unit] <= 3 * few[unit] + 2,
      `${unit} for a call grew from ${few[unit]} to ${many[unit]}`,
    )
  }
}

const paddingBytes = 200_000
const backlog = 500
/** For all that a process reads ahead. The backlog has 100 MB. */
const aheadBytesMax = 48_000_000

/** Stores a backlog of large payloads, of which a new process then reads as much as it likes while its callbacks block. */
async function blockOnBacklog(scene: Scene, startConsumer: () => Promise<unknown>) {
  await (await scene.warm({ version: 2 })).node.stop()
  const producer = await scene.define({ version: 2 })
  const padding = 'x'.repeat(paddingBytes)
  for (const ids = names('large', backlog); ids.length > 0;)
    await Promise.all(ids.splice(0, 10).map((id) => producer.run(id, id, padding)))
  await producer.node.stop()
  scene.block('large')
  await startConsumer()
  await eventually(() => scene.calls.length > 1, 'no callback ran', 60_000)
}

/** @param copies how often a running callback's payload may count. */
function checkReadAhead(scene: Scene, bytes: number, copies: number) {
  const running = scene.calls.length - 1
  check(
    bytes <= aheadBytesMax + copies * running * paddingBytes,
    `${Math.round(bytes / 1e6)} MB for ${running} running callbacks`,
  )
}

function heldBytes(): number {
  // The first collection only starts to free the buffers.
  collectGarbage()
  collectGarbage()
  const { heapUsed, arrayBuffers } = process.memoryUsage()
  return heapUsed + arrayBuffers
}

export const cost: Rule = {
  name: 'cost',
  cases: {
    callers: {
      isSimulated: true,
      async run(scene: SimulatedScene) {
        const { keys, callback } = scene.probe
        const own = await scene.warm()
        await checkCostOfCallers(scene, async (callers) => {
          const expected = scene.calls.length + (callback ? callers : 0)
          await Promise.all(
            names(`of-${callers}`, callers).map((id) => own.run(keys ? 'hot' : id, id)),
          )
          while (scene.calls.length < expected) await time.sleep(20)
        })
      },
    },
    'large payloads held': {
      applies: (probe) => probe.takesPadding && probe.excess === 'stored',
      isSimulated: true,
      async run(scene) {
        let before = 0
        await blockOnBacklog(scene, () => {
          before = heldBytes()
          return scene.start({ version: 2 })
        })
        await time.sleep(10_000)
        checkReadAhead(scene, heldBytes() - before, 4)
      },
    },
    'large payloads read': {
      applies: (probe) => probe.takesPadding,
      ciEngine: 'nats',
      async run(scene) {
        const network = await meter(scene)
        await blockOnBacklog(scene, () => scene.start({ version: 2, url: network.url }))
        for (let before = -paddingBytes; network.bytes - before >= paddingBytes;) {
          before = network.bytes
          await pause(1_000)
        }
        // Postgres sends bytes as hexadecimal text.
        checkReadAhead(scene, network.bytes / (scene.engine === 'postgres' ? 2 : 1), 1)
      },
    },
    growth: {
      ownDatabase: true,
      async run(scene) {
        const added = sizes.large - sizes.small
        const small = await growAndMeasure(scene, 'small', scene.probe.historyMax ?? sizes.small)
        const large = await growAndMeasure(scene, 'large', added)
        for (const key of ['cold', 'hot']) {
          for (const [unit, slack] of [
            ['roundTrips', 4],
            ['bytes', 1_000],
          ]) {
            // Background work adds to some samples, so the cheapest is compared with the median.
            const sorted = (costs) => costs[key].map((one) => one[unit]).sort((a, b) => a - b)
            const before = sorted(small)[2]
            const after = sorted(large)[0]
            check(
              after <= 2 * before + slack,
              `${unit} for a ${key} key grew from ${before} to ${after}`,
            )
          }
        }
        // This allows a few scans in the life of a process, but not one for each operation.
        check(
          large.rows <= 2 * small.rows + added / 2,
          `rows for an operation grew from ${small.rows} to ${large.rows}`,
        )
      },
    },
  },
}
