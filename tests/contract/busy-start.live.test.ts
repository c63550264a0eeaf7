/** Rule 3 for `node.start()`: a process that is too busy to read its sockets does not blame the server. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { afterAll, describe, expect, it, onTestFinished } from 'vitest'
import { lock } from '../../src/coordination/index.ts'
import { holdfast } from '../../src/index.ts'
import { cutter, engineSuiteWith } from '../../src/testing/engines/index.ts'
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
