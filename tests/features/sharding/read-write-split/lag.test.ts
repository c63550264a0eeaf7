import { expect, it } from 'vitest'
import { ReplicaLag } from '../../../../src/features/sharding/read-write-split/lag.ts'
import {
  formatPosition,
  includes,
  parsePosition,
  parsePositionRow,
} from '../../../../src/features/sharding/read-write-split/position.ts'

const at = (lsn: number, timeline = 1) => parsePosition(`v1.timeline-${timeline}.lsn-${lsn}`)

it('RW-3: a replica leaves above lagMaxMs, and returns after three checks below half of it', () => {
  const lag = new ReplicaLag(1_000)
  const usable = [0, 1_000, 1_001, 900, 400, 400, 600, 400, 400, 400, 900].map((lagMs) => {
    const samples = [
      { atMs: -lagMs, position: at(1) },
      { atMs: 0, position: at(2) },
    ]
    lag.record(at(1), samples, 0)
    return Number(lag.isUsable(0))
  })
  expect(usable).toEqual([1, 1, 0, 0, 0, 0, 0, 0, 0, 1, 1])
  expect(lag.isUsable(101), 'without a further check').toBe(false)
})

it('RW-2: a longer log of an older timeline does not include a write', () => {
  expect(includes(at(900, 1), at(500, 2))).toBe(false)
  expect(includes(at(500, 2), at(500, 1))).toBe(true)
})

it('RW-2: GTIDs are compared in each domain, whichever server wrote them', () => {
  const gtids = (position: string) =>
    parsePosition(formatPosition(parsePositionRow([{ position }])))
  expect(includes(gtids('0-2-10,1-2-5'), gtids('0-7-9,1-7-5'))).toBe(true)
  expect(includes(gtids('0-1-99'), gtids('0-1-9,1-1-1'))).toBe(false)
  expect(includes(gtids(''), gtids('0-1-1'))).toBe(false)
})
