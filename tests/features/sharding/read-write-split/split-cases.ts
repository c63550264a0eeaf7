/** What read-write splitting promises on every engine, on a primary and a replica with an empty table `orders`. */
import { expect } from 'vitest'
import { type ReadWriteSplit, readWriteSplit } from '../../../../src/api/data.ts'
import type { EngineServer } from '../../../../src/api/testing/engines.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { Database } from '../../../../src/core/ports/transaction.ts'
import { eventually, insert } from '../../recovery/replication/fixture.ts'
import { expectPoolSplitting, expectShardReplicas } from './pool-cases.ts'

interface Pair<Tx> {
  readonly node: HoldfastNode
  readonly primary: Database<Tx>
  readonly replica: Database<Tx>
  readonly servers: readonly [primary: EngineServer, replica: EngineServer]
  /** The port of the server, and the number of orders. */
  look(tx: Tx): Promise<readonly unknown[]>
  /** Returns when it has taken effect. */
  replay(isOn: boolean): Promise<unknown>
}

export async function expectSplitting<Tx extends { query(text: string): Promise<unknown> }>(
  pair: Pair<Tx>,
): Promise<void> {
  const { node, primary, replica, servers, look, replay } = pair
  const [onPrimary, onReplica] = servers.map(({ port }) => port)
  const split = (name: string, options: object) =>
    readWriteSplit(node, name, { primary, replicas: [replica], ...options })
  const patient = split('patient', { lagMaxMs: 600_000 })
  const strict = split('strict', { lagMaxMs: 1_000 })
  const guarded = split('guarded', { lagMaxMs: 1_000, primaryReadsMax: 0 })
  const reads = (one: ReadWriteSplit<Tx>, atLeast?: string) =>
    eventually(() => one.read(look, { atLeast }))
  for (const one of [patient, strict, guarded]) await reads(one).toEqual([onReplica, 0])

  // RW-2: the position is all that another process needs.
  await replay(false)
  await strict.write(insert(1))
  const { position } = await strict.write(insert(2))
  await reads(patient).toEqual([onReplica, 0])
  expect(await patient.read(look, { atLeast: position })).toEqual([onPrimary, 2])
  expect(await patient.read(look, { atLeast: await patient.position() })).toEqual([onPrimary, 2])

  // A process sees its own writes without a position.
  await patient.write((tx) => tx.query('UPDATE orders SET id = id + 10'))
  expect(await patient.read(look)).toEqual([onPrimary, 2])
  expect(await patient.read(look, { readYourWrites: false })).toEqual([onReplica, 0])

  // RW-3
  await reads(strict).toEqual([onPrimary, 2])
  await eventually(() => guarded.read(look).catch(({ code }) => code)).toBe('limit-exceeded')
  await replay(true)
  await eventually(async () => strict.read(look, { atLeast: await strict.position() })).toEqual([
    onReplica,
    2,
  ])

  await reads(patient).toEqual([onReplica, 2])

  // RW-1
  const after = (text: string) => patient.read((tx) => tx.query(text).then(() => look(tx)))
  expect(await after('SELECT id FROM orders FOR UPDATE')).toEqual([onPrimary, 2])
  expect(await after('INSERT INTO orders VALUES (3)')).toEqual([onPrimary, 3])
  expect((await patient.read(look))[1]).toBe(3)
  await expect(after('SELECT missing FROM orders')).rejects.toThrow('missing')

  await expectPoolSplitting(pair)
  await expectShardReplicas(pair)

  // RW-5: the replica freezes in the middle of a read.
  let isPaused = false
  async function pausing(tx: Tx) {
    if ((await look(tx))[0] === onReplica) {
      isPaused = true
      await servers[1].pause()
    }
    return look(tx)
  }
  while (!isPaused) expect(await strict.read(pausing)).toEqual([onPrimary, 3])
  await eventually(() => {
    servers[1].resume()
    return strict.read(look)
  }).toEqual([onReplica, 3])

  await servers[0].kill()
  await expect(strict.write(insert(4))).rejects.toMatchObject({ code: 'unavailable' })
  for (const one of [patient, strict]) await reads(one).toEqual([onReplica, 3])
}
