import { setTimeout as pause } from 'node:timers/promises'
import { afterAll, beforeAll, onTestFinished, test } from 'vitest'
import { runAlone } from '../../../../../src/core/sql/join/run-alone.ts'
import { holdfast } from '../../../../../src/node/index.ts'
import type { postgresPool } from './pools.ts'
import { shop } from './shop.ts'

/** Runs the cases on one server, each in a namespace of its own. */
export function onServer(startServer, connect, cases): void {
  let server: { url: string; stop(): Promise<unknown> }
  let connected: ReturnType<typeof postgresPool>
  beforeAll(async () => {
    server = await startServer()
    connected = connect(server.url)
  })
  afterAll(async () => {
    await connected?.end()
    await server?.stop()
  })
  for (const [index, [name, body]] of Object.entries(cases).entries()) {
    test(name, { timeout: 240_000 }, () => {
      const { database } = connected
      const line = `line${index}`
      function newNode(options) {
        const node = holdfast({
          namespace: line,
          otherwise: database,
          singleton: false,
          ...options,
        })
        onTestFinished(() => node.stop({ drainMs: 0 }))
        return node
      }
      const ask = (text) => runAlone(database, text)
      return body(shop({ database, ask, pause, line, newNode, url: server.url }))
    })
  }
}
