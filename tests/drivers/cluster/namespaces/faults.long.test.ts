/**
 * Three real members in network namespaces, each with its own file system. They begin on the previous release, are upgraded one by one, and
 * meet partitions, pauses, kills, and full and frozen disks. `HOLDFAST_SOAK_MINUTES` repeats the faults for that long.
 */
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { expect, it } from 'vitest'
import { partitionedNetwork } from '../../../core/protocols/partitions/network.ts'
import { oldBuild } from '../../../features/jobs/disturbances/soak/suite.ts'
import { project } from '../../../golden/stores.mjs'
import { seededRandom } from '../chaos/clients.mjs'
import { loopDisk } from './disk.ts'
import { check, conflictingHolds, startWorkload } from './workload.ts'

const names = ['a', 'b', 'c']
const durationMs = Number(process.env.HOLDFAST_SOAK_MINUTES ?? 0) * 60_000
const seed = Number(process.env.HOLDFAST_LONG_SEED ?? 1) % 1_000_000
const program = new URL('member.live-child.mjs', import.meta.url)

/** Each fault hits one member, and returns its repair. */
function faultsOf(network, disks) {
  async function restart(name) {
    await network.kill(name)
    await network.start(name)
  }
  return {
    partition(name) {
      network.partition(name)
      return () => network.heal()
    },
    pause(name) {
      network.signal(name, 'SIGSTOP')
      return () => network.signal(name, 'SIGCONT')
    },
    async kill(name) {
      await network.kill(name)
      return () => network.start(name)
    },
    async 'graceful stop'(name) {
      await network.call(name, 'stop')
      return () => restart(name)
    },
    async 'frozen disk'(name) {
      await disks[name].run('freeze')
      return () => disks[name].run('thaw')
    },
    async 'full disk'(name) {
      await disks[name].run('fill')
      // A member stops after a failed write.
      return () => disks[name].run('free').then(() => restart(name))
    },
  }
}

it(
  'RF-1, RF-5, RF-10: a majority keeps working, and all stays linearizable, under faults and an upgrade from the previous release',
  async (context) => {
    const disks = {}
    for (const name of names) {
      disks[name] = await loopDisk()
      if (disks[name] === undefined) context.skip('needs root and loop devices')
      context.onTestFinished(disks[name].close)
    }
    const random = seededRandom(seed)
    const pick = (values) => values[Math.floor(random() * values.length)]
    const builds = Object.fromEntries(names.map((name) => [name, oldBuild()]))
    const network = await partitionedNetwork(context, program, names, (name) => ({
      BUILD: builds[name],
      FOLDER: disks[name].folder,
      READ_BY: pick(['quorum', 'lease']),
    }))
    // A process cannot end while its disk is frozen. Later hooks run first.
    let repair = () => {}
    context.onTestFinished(() => repair())
    const faults = faultsOf(network, disks)
    const workload = startWorkload(network, names, seed)
    context.onTestFinished(() => void workload.stop())
    const counts = {}

    async function expectProgress(members, message) {
      const sinceMs = performance.now()
      const stalled = () => workload.stalledSince(sinceMs, members)
      await expect.poll(stalled, { timeout: 120_000, message }).toEqual([])
    }

    async function leader() {
      const roles = await Promise.all(names.map((name) => network.call(name, 'role')))
      return names[roles.indexOf('leader')] ?? pick(names)
    }

    async function disturb(kind, name, beforeRepair = () => {}) {
      counts[kind] = (counts[kind] ?? 0) + 1
      process.stdout.write(`${kind} of ${name}\n`)
      repair = await faults[kind](name)
      await sleep(1_000 + random() * 4_000)
      const others = names.filter((other) => other !== name)
      await expectProgress(others, `during the ${kind} of ${name}`)
      beforeRepair()
      await repair()
      repair = () => {}
      await expectProgress(names, `after the ${kind} of ${name}`)
      workload.nextEpoch()
    }

    await expectProgress(names, 'at the start')
    const endMs = performance.now() + durationMs
    for (const name of names) {
      await disturb(pick(['partition', 'pause', 'kill']), await leader())
      await disturb('graceful stop', name, () => Object.assign(builds, { [name]: project }))
    }
    do {
      for (const kind of Object.keys(faults)) {
        await disturb(kind, await leader())
        await disturb(kind, pick(names))
      }
      counts['kill of all'] = (counts['kill of all'] ?? 0) + 1
      await Promise.all(names.map(network.kill))
      await Promise.all(names.map(network.start))
      await expectProgress(names, 'after the kill of all')
    } while (performance.now() < endMs)
    await workload.stop()
    await workload.readAll()

    const { records, counters } = workload.histories
    const open = [...records, ...counters].filter(({ returnedAt }) => returnedAt === Infinity)
    const totals = {
      faults: counts,
      records: records.length,
      counters: counters.length,
      unknown: open.length,
      holds: workload.holds.length,
    }
    process.stdout.write(`${JSON.stringify(totals)}\n`)
    expect(check('records', records)).toBe('ok')
    expect(check('counters', counters)).toBe('ok')
    expect(conflictingHolds(workload.holds)).toEqual([])

    // The check can fail: the last read of a written record is made stale.
    const read = records.findLast(({ input, output }) => input.type === 'get' && output?.value)
    const stale = records.map((one) => (one === read ? { ...one, output: 'absent' } : one))
    expect(check('records', stale)).toContainEqual({ ...read, output: 'absent' })
  },
  durationMs + 1_800_000,
)
