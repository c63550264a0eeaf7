/** Credentials of Kafka: a user and TLS, on a real broker behind a proxy that ends TLS. */
import { connect } from 'node:net'
import { createServer } from 'node:tls'
import { describe, expect, onTestFinished, test } from 'vitest'
import { kafka } from '../../../src/api/drivers/kafka.ts'
import { nodeRuntime } from '../../../src/api/runtime/nodejs.ts'
import {
  certificateAuthority,
  cutter,
  engineSuiteWith,
  kafkaServer,
} from '../../../src/api/testing/engines.ts'
import { silentObserver } from '../../../src/core/observability/observer.ts'
import { freePort } from '../../../src/testing/engines/ports.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const login = { user: 'root', password: 'wonderland' }

engineSuite('kafka', 'credentials of Kafka', () => {
  test('it logs in over TLS, and only to a broker that it trusts', async () => {
    await using proxy = await cutter('kafka://127.0.0.1:1')
    const certificate = certificateAuthority().issue(['localhost', '127.0.0.1'])
    const secured = createServer(certificate, (client) => {
      const plain = connect(proxy.port, '127.0.0.1')
      client.pipe(plain).pipe(client)
      for (const socket of [client, plain]) socket.on('error', () => client.destroy())
    })
    const port = await freePort()
    await new Promise<void>((resolve) => secured.listen(port, '127.0.0.1', resolve))
    onTestFinished(() => void secured.close())
    await using server = await kafkaServer({ proxyPort: port, login })
    proxy.moveTo(server.secondUrl)

    async function append(ca: string): Promise<unknown> {
      const driver = kafka([`localhost:${port}`], { ...login, tls: () => ({ ca }) })
      const context = { runtime: nodeRuntime(), namespace: 'test', observer: silentObserver }
      const { logs, close } = await driver.open(context)
      return logs.append('secret', { id: 'a', body: '1' }).finally(close)
    }
    expect(await append(certificate.ca)).toBeDefined()
    await expect(append(certificateAuthority().issue(['other']).ca)).rejects.toThrow('certificate')
  })
})
