/**
 * Consumer groups over records in virtual time: the log cases with entries in SQLite, and members that race.
 */
import { describe, expect, test } from 'vitest'
import type { Driver } from '../../../../src/core/ports/driver.ts'
import type { RecordStore } from '../../../../src/core/ports/record-store.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import type { LogEngine, PartitionClaim } from '../../../../src/drivers/shared/logs/log-engine.ts'
import { logStore } from '../../../../src/drivers/shared/logs/log-store.ts'
import {
  type LogIdentity,
  recordGroups,
} from '../../../../src/drivers/shared/logs/record-groups.ts'
import { sqliteLogEngine } from '../../../../src/drivers/sqlite/logs/logs.ts'
import { migrations } from '../../../../src/drivers/sqlite/migrations.ts'
import { sqliteRecords } from '../../../../src/drivers/sqlite/records/records.ts'
import {
  groupCases,
  lossCases,
} from '../../../../src/testing/conformance/logs/groups.conformance.ts'
import { conformance } from '../../../../src/testing/driver-conformance.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const driver: Driver<'logs'> = {
  name: 'record-groups',
  offers: { logs: true },
  async open(context) {
    const file = await context.runtime.sql.open({ path: '/groups.db', migrations })
    const entries = sqliteLogEngine(file, context)
    const records = sqliteRecords(file, context)
    const groups = recordGroups({
      records: async () => records,
      identity: (log) => entries.declare(log, {}),
      ends: (log, partitions) => Promise.all(partitions.map((one) => entries.newest(log, one))),
    })
    const listen: LogEngine['listen'] = (log, listener) => {
      entries.listen(log, listener) // ends with the file
      return groups.listen(log, () => listener.members())
    }
    const logs = logStore({ ...entries, ...groups, listen }, context.runtime)
    return { logs, close: () => logs.close().then(() => file.close()) }
  },
}

describe('groups over records', () => {
  // How far a group is behind needs the offsets of a broker.
  const wanted = [...groupCases, ...lossCases].filter(({ shows }) => !shows.includes('QU-9'))
  for (const { name, run } of conformance(() => driver, 'logs')) {
    if (wanted.some((one) => name.endsWith(one.name))) test(name, run)
  }
})

const ttlMs = 1_000

function memberOn(records: RecordStore, member: string, identity = { partitions: 1, id: 'first' }) {
  const groups = recordGroups({
    records: async () => records,
    identity: async () => identity,
    ends: async () => [],
    lastSpan: () => (identity as LogIdentity).span,
  })
  return {
    attend: (keeps: readonly PartitionClaim[] = []) =>
      groups.heartbeat('log', 'g', { member, ttlMs, begin: 'oldest', keeps, ends: [] }),
    commit: async (holding: PartitionClaim, position: string) =>
      (await groups.commit('log', 'g', [{ ...holding, position }]))[0],
    release: (holding: PartitionClaim) => groups.release('log', 'g', [holding]),
  }
}

test(
  'a log that was deleted and created again is read from its beginning',
  withNode(async ({ node }) => {
    const identity = { partitions: 1, id: 'first' }
    const member = memberOn(await node.port('records'), 'a', identity)
    const { taken } = await member.attend()
    expect(await member.commit(taken[0] as PartitionClaim, '7')).toBe(true)
    identity.id = 'second'
    expect(await member.attend(taken)).toMatchObject({ kept: [] })
    expect((await member.attend()).taken).toEqual([{ number: 0, epoch: 2, position: undefined }])
  }),
)

test(
  'a log that keeps its id is read from its beginning only if it begins after all that was read',
  withNode(async ({ node }) => {
    const identity = { partitions: 1, id: 'first', span: { startMs: 10, endMs: 10 } }
    const member = memberOn(await node.port('records'), 'a', identity)
    const { taken } = await member.attend()
    identity.span = { startMs: 10, endMs: 30 }
    await member.commit(taken[0] as PartitionClaim, '7')
    identity.span = { startMs: 20, endMs: 40 }
    expect(await member.attend(taken)).toMatchObject({ kept: [0] })
    identity.span = { startMs: 50, endMs: 60 }
    await member.commit(taken[0] as PartitionClaim, '9')
    expect(await member.attend(taken)).toMatchObject({ kept: [] })
    expect((await member.attend()).taken).toEqual([{ number: 0, epoch: 2, position: '0' }])
  }),
)

/** Members stand still before their writes, also past their leases. @returns the promises that were broken. */
async function race(records: RecordStore, { clock, timers, random }: Runtime): Promise<string[]> {
  const broken = new Set<string>()
  const put: RecordStore['put'] = async (write) => {
    await sleep(timers, Math.floor(random.fraction('pause') ** 8 * 3 * ttlMs))
    return records.put(write)
  }
  const sureUntilMs = new Map<string, number>()
  const newest = { epoch: 0, position: '' }
  let commits = 0
  async function live(name: string): Promise<void> {
    const member = memberOn({ ...records, put }, name)
    let holdings: readonly PartitionClaim[] = []
    for (let round = 0; round < 150; round += 1) {
      const untilMs = clock.monotonicMs() + ttlMs * 0.99
      const { kept, taken } = await member.attend(holdings)
      holdings = kept.length > 0 ? holdings : taken
      sureUntilMs.set(name, holdings.length > 0 ? untilMs : 0)
      if ([...sureUntilMs.values()].filter((end) => end > clock.monotonicMs()).length > 1)
        broken.add('two holders')
      for (const { epoch, position = '' } of taken) {
        if (position < newest.position) broken.add('a commit was forgotten')
        newest.epoch = Math.max(newest.epoch, epoch)
      }
      for (const holding of holdings) {
        const position = String(++commits).padStart(6, '0')
        if (!(await member.commit(holding, position))) continue
        if (holding.epoch < newest.epoch) broken.add('an old holder committed')
        newest.position = position
        if (round % 5 > 0) continue
        sureUntilMs.delete(name)
        await member.release(holding)
      }
      await sleep(timers, ttlMs / 4)
    }
  }
  await Promise.all(['a', 'b', 'c'].map(live))
  expect(newest.epoch, 'handovers').toBeGreaterThan(10)
  return [...broken]
}

test(
  'KO-2: members that stand still at any write never share a partition',
  withNode(async ({ node }) => {
    expect(await race(await node.port('records'), node.runtime)).toEqual([])
  }),
)

test(
  'G-14: a checkpoint that is written without its version is found',
  withNode(async ({ node }) => {
    const records = await node.port('records')
    const put: RecordStore['put'] = async (write) => {
      const found = write.key.includes('checkpoint') && (await records.get(write.space, write.key))
      return records.put(found ? { ...write, expected: found.version } : write)
    }
    expect(await race({ ...records, put }, node.runtime)).toContain('an old holder committed')
  }),
)
