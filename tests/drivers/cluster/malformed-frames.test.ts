import { expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { createLink } from '../../../src/drivers/cluster/connection/client-connection.ts'
import { messageReader } from '../../../src/drivers/cluster/connection/frame-format.ts'
import { frameWriter } from '../../../src/drivers/cluster/connection/frame-writer.ts'
import { operatorNamespace } from '../../../src/drivers/cluster/operator-service.ts'
import { clientNetwork } from '../../../src/drivers/cluster/shared-port.ts'
import { readCalls, writeCalls } from '../../../src/drivers/cluster/state-machine/keyspace.ts'
import { clusterWorld } from '../../scenarios/cluster/cluster-world.sim.ts'

const junk = [null, 1, 'x', [], {}, { toString: 1 }]

/** @returns the code of the error, `answered`, or `closed`. */
async function resultOf(runtime: Runtime, address: string, frame: object): Promise<string> {
  const stream = await clientNetwork(runtime.network).connect(address, { timeoutMs: 1_000 })
  let result = 'silent'
  const reader = messageReader(({ error }) => {
    result = Object(error).code ?? 'answered'
  })
  const gone = (): void => {
    result = 'closed'
  }
  stream.receive({ data: reader.push, ended: gone, failed: gone })
  frameWriter(stream).send({ id: 1, in: 'world', ...frame })
  await sleep(runtime.timers, 100)
  stream.destroy()
  return result
}

/** The simulator fails the run if a background task throws. */
it('SC-9: a member refuses malformed frames and arguments, and goes on serving', () =>
  inVirtualTime(async (world, runtime) => {
    const cluster = clusterWorld(world, { members: 1 })
    await sleep(runtime.timers, 2_000)
    const send = (frame: object) => resultOf(runtime, cluster.addresses[0] ?? '', frame)
    const { records, close } = cluster.connect(runtime)
    await records.add('s', 'n', { by: 1 })

    for (const field of ['id', 'call', 'in', 'with']) {
      for (const value of [undefined, null, { toString: 1 }]) {
        expect(await send({ call: 'barrier', with: [], [field]: value }), field).toBe('closed')
      }
    }
    for (const call of ['read', 'write', 'watch']) {
      for (const value of [...junk, { call: 'records.get' }, { call: junk.at(-1), with: [] }]) {
        expect(await send({ call, with: [value] }), call).toBe('invalid-argument')
      }
    }
    const inner = (call: string, names: string[]) => names.map((name) => [call, name] as const)
    const calls = [
      ...inner('read', Object.keys(readCalls)),
      ...inner('write', Object.keys(writeCalls)),
      ...inner('watch', ['leases.wakes', 'records.watch']),
    ]
    for (const value of junk) {
      const frames = [
        ...calls.flatMap(([call, name]) => [
          { call, with: [{ call: name, with: [value, value] }] },
          { call, with: [{ call: name, with: ['s', value], number: value }] },
        ]),
        ...['change', 'transfer', 'restore', 'backupNext'].flatMap((name) =>
          [value, { kind: 'add-learner', member: value, address: value }].map((given) => ({
            in: operatorNamespace,
            call: `operator.${name}`,
            with: [given],
          })),
        ),
      ]
      for (const frame of frames) {
        expect(await send(frame), JSON.stringify(frame)).not.toMatch(/outcome-unknown|closed/)
      }
    }
    expect(await records.add('s', 'n', { by: 1 })).toBe(2n)
    await close()
  }))

it.each([Uint8Array.of(0, 0, 0, 2, 0x7b, 0x7d), { id: 1, error: null }, { id: 1, error: 'x' }])(
  'SC-9: a malformed answer %# ends the call with an unknown outcome',
  (reply) =>
    inVirtualTime(async (_, runtime) => {
      await runtime.network.listen('machine:7', (stream) => {
        const data = () =>
          reply instanceof Uint8Array ? stream.write(reply) : frameWriter(stream).send(reply)
        stream.receive({ data, ended() {}, failed() {} })
      })
      const client = createLink(runtime, { address: () => 'machine:7', namespace: 'n' })
      await expect(client.call('read')).rejects.toMatchObject({
        outcome: 'unknown',
        message: expect.stringContaining('malformed frame'),
      })
      client.close()
    }),
)
