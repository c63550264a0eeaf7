/** A fixture: an upstream on a real node, and servers in other processes. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { connect, createServer } from 'node:net'
import { onTestFinished } from 'vitest'
import { roundRobin, type UpstreamOptions, upstream } from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/node/index.ts'

export function upstreamTo(
  endpoints: UpstreamOptions['endpoints'],
  options: Partial<UpstreamOptions> = {},
  observer = {},
) {
  const events: Record<string, unknown>[] = []
  const event = (name: string, fields: object) => void events.push({ name, ...fields })
  const node = holdfast({ namespace: 'test', observe: [{ event, ...observer }] })
  onTestFinished(() => node.stop({ drainMs: 0 }))
  const users = upstream(node, 'users', {
    endpoints,
    timeoutMs: 90_000,
    balancer: roundRobin(),
    ejectSlow: false,
    ...options,
  })
  return { node, users, named: (name: string) => events.filter((one) => one.name === name) }
}

/** The local port of an open connection refuses others, and no other test can take it. */
export async function refusing(): Promise<string> {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  const socket = connect({
    port: server.address().port,
    host: '127.0.0.1',
    localAddress: '127.0.0.1',
  })
  await once(socket, 'connect')
  onTestFinished(() => {
    socket.destroy()
    server.close()
  })
  return `127.0.0.1:${socket.localPort}`
}

/** @param arrived gets the id of each call that a handler has begun. */
export async function serverProcess(protocol: 'http' | 'grpc', arrived: string[], port = 0) {
  const child = fork(
    new URL('./server.live-child.mjs', import.meta.url),
    [protocol, String(port)],
    { execArgv: [] },
  )
  onTestFinished(() => void child.kill('SIGKILL'))
  const [bound] = await once(child, 'message')
  child.on('message', (id) => arrived.push(String(id)))
  return {
    child,
    port: bound as number,
    address: `127.0.0.1:${bound}`,
    closed: once(child, 'close'),
  }
}
