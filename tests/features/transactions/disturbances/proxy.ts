/** Every HTTP call between the processes passes through here. The first segment of its path names the service. */
import { once } from 'node:events'
import { Agent, createServer, type IncomingMessage, request } from 'node:http'
import type { AddressInfo } from 'node:net'
import { text } from 'node:stream/consumers'
import { idPattern } from './workload.ts'

/** `undefined`: the connection breaks. */
export type Reply = { readonly status: number; readonly body: string } | undefined

export interface Call {
  /** Of the transfer. */
  readonly id: string
  /** A `checkpoint` goes nowhere: it lets the test hold a coordinator between two statements. */
  readonly service: string
  readonly operation: string
  readonly leg: string | undefined
  /** Can be called any number of times. */
  deliver(): Promise<Reply>
}

export type Interceptor = (call: Call) => Promise<Reply>

export async function startProxy(
  portOf: (service: string) => number | undefined,
  intercept: Interceptor,
) {
  const agent = new Agent({ keepAlive: true })

  async function receive(incoming: IncomingMessage): Promise<Reply> {
    const { url: path = '', headers } = incoming
    const body = await text(incoming)
    const service = path.split(/[/?]/)[1] ?? ''
    async function deliver(): Promise<Reply> {
      if (service === 'checkpoint') return { status: 204, body: '' }
      const port = portOf(service)
      if (port === undefined) return undefined
      const outgoing = request({ host: '127.0.0.1', port, path, headers, agent, method: 'POST' })
      const [response] = await once(outgoing.on('error', () => {}).end(body), 'response')
      return { status: response.statusCode, body: await text(response) }
    }
    return intercept({
      id: idPattern.exec(`${body} ${headers['holdfast-id']} ${path}`)?.[0] ?? '',
      service,
      operation: /[?&]op=(\w+)/.exec(path)?.[1] ?? 'register',
      leg: /"legs":.*?"name":"(\w+)"/.exec(body)?.[1],
      deliver: () => deliver().catch(() => undefined),
    })
  }

  const server = createServer(async (incoming, response) => {
    const reply = await receive(incoming).catch(() => undefined) // the sender was killed
    if (reply === undefined) response.destroy()
    else response.writeHead(reply.status, { 'content-type': 'application/json' }).end(reply.body)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return {
    url: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    [Symbol.dispose]() {
      server.close().closeAllConnections()
      agent.destroy()
    },
  }
}
