import { afterEach, describe, expect, it, vi } from 'vitest'
import { expectClean, simulate } from '../../../../../src/api/testing.ts'
import type { openLog } from '../../../../../src/core/protocols/hosts/wal/log.ts'
import type { Disk, DiskFile } from '../../../../../src/core/runtime/disk.ts'
import type { FaultKind } from '../../../../../src/testing/simulator/faults/fault-kind.ts'
import type { Fault, SimulationFailure } from '../../../../../src/testing/simulator/world.ts'
import { seedBudget } from '../../../../scenarios/seed-budget.sim.ts'
import { type LogScenarioOptions, logScenario } from '../../../../scenarios/wal/log.sim.ts'

const seeds = seedBudget({ short: 250, long: 1_000 })
const faults: readonly FaultKind[] = [
  'kill',
  'machine-crash',
  'torn-write',
  'disk-full',
  'sync-failure',
  'slow-disk',
]
const options = { faults, durationMs: 150, livenessMs: 60_000, faultsMax: 12 }

it('RF-10: what was promised is there after any crash, and nothing else', async () => {
  const report = await simulate({ ...options, seeds }, logScenario())
  expectClean(report)
  expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.6)
  for (const label of [
    'a new segment',
    'what was not promised is there',
    'what was not promised is gone',
  ]) {
    expect(report.reached[label] ?? 0, label).toBeGreaterThan(seeds * 0.05)
  }
})

describe('mutants are found', () => {
  afterEach(() => {
    vi.doUnmock('../../../../../src/core/protocols/hosts/wal/checksum.ts')
    vi.doUnmock('../../../../../src/core/protocols/hosts/wal/torn-tail.ts')
    vi.resetModules()
  })

  async function found(
    plant: LogScenarioOptions,
    plan?: readonly Fault[],
  ): Promise<SimulationFailure | undefined> {
    const given = plan === undefined ? options : { ...options, plan }
    const report = await simulate({ ...given, seeds: 300 }, logScenario(plant))
    return report.failures[0]
  }

  const failedSyncThenPowerLoss: readonly Fault[] = [
    { id: 'a', kind: 'sync-failure', target: 'm', atMs: 10, durationMs: 30, amount: 0.5 },
    { id: 'b', kind: 'machine-crash', target: 'm', atMs: 70, durationMs: 10 },
  ]

  it('no sync', async () => {
    const disk = withFiles((file) => ({ ...file, sync: async () => {} }))
    expect((await found({ disk }))?.name).toMatch(/lost|refused/)
  })

  it('names are not synced', async () => {
    const disk = (real: Disk): Disk => ({ ...real, syncDirectory: async () => {} })
    expect((await found({ disk }))?.name).toMatch(/lost|refused/)
  })

  it('what no later record proves durable is not written again at opening', async () => {
    const disk = withFiles((file) => ({
      ...file,
      async writeAt(position, bytes) {
        const there = await file.readAt(position, bytes.length)
        if (Buffer.compare(there, bytes) !== 0) await file.writeAt(position, bytes)
      },
    }))
    expect((await found({ disk }, failedSyncThenPowerLoss))?.name).toMatch(/lost|refused/)
    expect(await found({}, failedSyncThenPowerLoss)).toBeUndefined()
  })

  it('a torn tail stays behind the new end', async () => {
    const disk = withFiles((file) => ({ ...file, truncate: async () => {} }))
    expect((await found({ disk }))?.name).toBeDefined()
  })

  it('no checksum', async () => {
    vi.doMock('../../../../../src/core/protocols/hosts/wal/checksum.ts', () => ({
      crc32c: () => 0,
    }))
    const changed: { openLog: typeof openLog } = await import(
      '../../../../../src/core/protocols/hosts/wal/log.ts'
    )
    expect((await found({ open: changed.openLog }))?.name).toMatch(/invented|refused/)
  })

  it('anything whole behind the damage counts as proof: an honest crash is refused', async () => {
    vi.doMock('../../../../../src/core/protocols/hosts/wal/torn-tail.ts', async (original) => {
      const real =
        await original<typeof import('../../../../../src/core/protocols/hosts/wal/torn-tail.ts')>()
      const findDurabilityProof: typeof real.findDurabilityProof = (file, size, from, sequence) =>
        real.findDurabilityProof(file, size, from, sequence - 4)
      return { findDurabilityProof }
    })
    const changed: { openLog: typeof openLog } = await import(
      '../../../../../src/core/protocols/hosts/wal/log.ts'
    )
    expect((await found({ open: changed.openLog }))?.name).toBe('refused')
  })
})

function withFiles(change: (file: DiskFile) => DiskFile): (disk: Disk) => Disk {
  return (disk) => ({ ...disk, open: async (path, mode) => change(await disk.open(path, mode)) })
}
