/** Servers in their own processes, under load from an upstream. */
import * as grpc from '@grpc/grpc-js'
import { onTestFinished } from 'vitest'
import type { UpstreamOptions } from '../../../../src/api/services.ts'
import { UnavailableError } from '../../../../src/core/errors/application-errors.ts'
import { until } from '../gateway/fixture.ts'
import { serverProcess, upstreamTo } from './fixture.ts'

export async function fleet(
  protocol: 'http' | 'grpc',
  size: number,
  options: Partial<UpstreamOptions> = {},
) {
  const arrived: string[] = []
  const servers = await Promise.all(
    Array.from({ length: size }, () => serverProcess(protocol, arrived)),
  )
  const addresses = servers.map(({ address }) => address)
  const { users, named } = upstreamTo(addresses, options)
  const clients = new Map(
    addresses.map((address) => [
      address,
      new grpc.Client(address, grpc.credentials.createInsecure(), { 'grpc.enable_http_proxy': 0 }),
    ]),
  )
  let isLoading = true
  onTestFinished(() => {
    isLoading = false
    for (const client of clients.values()) client.close()
  })

  async function call(id: string, idempotent: boolean): Promise<string> {
    if (protocol === 'http') {
      const response = await users.fetch('/', { method: 'POST', body: id, idempotent })
      return response.ok ? response.text() : Promise.reject(new Error(`HTTP ${response.status}`))
    }
    return users.run(
      ({ address, signal }) =>
        new Promise((resolve, reject) => {
          const client = clients.get(address)
          const sent = client.makeUnaryRequest(
            '/Users/Get',
            Buffer.from,
            String,
            id,
            (error, port) => {
              if (!error) return resolve(port)
              const hadNoConnection = sent.getPeer() === client.getChannel().getTarget()
              reject(hadNoConnection ? new UnavailableError(error.message) : error)
            },
          )
          signal.addEventListener('abort', () => sent.cancel())
        }),
      { idempotent },
    )
  }

  const answers: string[] = []
  /** @returns a function that ends the load, and gives its errors. */
  function load(idempotent: boolean, callers: number, pauseMs = 0): () => Promise<unknown[]> {
    const errors: unknown[] = []
    isLoading = true
    const loops = Array.from({ length: callers }, async () => {
      while (isLoading) {
        await call(crypto.randomUUID(), idempotent).then(
          (port) => answers.push(port),
          (error) => errors.push(error),
        )
        if (pauseMs > 0) await new Promise((resolve) => setTimeout(resolve, pauseMs))
      }
    })
    return () => {
      isLoading = false
      return Promise.all(loops).then(() => errors)
    }
  }
  function answering(index: number): Promise<unknown> {
    answers.length = 0
    return until(() => answers.includes(String(servers[index].port)))
  }
  async function restart(index: number, signal: NodeJS.Signals): Promise<void> {
    await answering(index)
    servers[index].child.kill(signal)
    await servers[index].closed
    servers[index] = await serverProcess(protocol, arrived, servers[index].port)
    await answering(index)
  }
  return { servers, arrived, named, call, load, answering, restart }
}
