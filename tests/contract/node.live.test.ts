/** Rule 3 for the node itself: its start in a busy process, and its stop on a silent server. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { counter, lock } from '../../src/api/coordination.ts'
import { cutter, engineSuiteWith } from '../../src/api/testing/engines.ts'
import { holdfast } from '../../src/index.ts'
import { drivers, serverNames, serverUrl, stopServers } from './harness/servers.ts'

afterAll(stopServers)

for (const engine of ['redis', 'postgres', 'mysql'] as const) {
  engineSuiteWith(describe)(serverNames[engine], engine, () => {
    it('starts although the event loop stalls for longer than the timeouts of the driver', async () => {
      const link = await cutter(await serverUrl(engine))
      onTestFinished(link.close)
      const node = holdfast({
        namespace: 'busy',
        otherwise: drivers[engine](link.url),
        observe: [],
      })
      onTestFinished(() => node.stop())
      lock(node, 'account', { ttlMs: 60_000 })
      let stalls = 0
      const stall = () => {
        if (stalls++ === 0)
          setImmediate(Atomics.wait, new Int32Array(new SharedArrayBuffer(4)), 0, 0, 6_000)
      }
      subscribe('net.client.socket', stall)
      onTestFinished(() => void unsubscribe('net.client.socket', stall))
      await node.start()
      expect(stalls).toBeGreaterThan(0)
    })
  })
}

engineSuiteWith(describe)(serverNames.mysql, 'a silent MySQL', () => {
  it('is left no socket that keeps the process alive after a stop', async () => {
    const link = await cutter(await serverUrl('mysql'))
    onTestFinished(link.close)
    const sockets = []
    const record = ({ socket }) => sockets.push(socket)
    subscribe('net.client.socket', record)
    onTestFinished(() => void unsubscribe('net.client.socket', record))
    const node = holdfast({ namespace: 'busy', otherwise: drivers.mysql(link.url), observe: [] })
    const visits = counter(node, 'visits')
    await visits.add('a', 1)
    const own = sockets.filter(({ remotePort }) => remotePort === link.port)
    link.hold()
    await Promise.allSettled([visits.add('a', 1), node.stop({ drainMs: 100 })])
    expect(own).not.toEqual([])
    await expect.poll(() => own.every((socket) => socket.destroyed)).toBe(true)
  })
})
