/** HTTP requests of the real runtime, to a server on this machine. */
import { createServer, type IncomingMessage, type RequestListener } from 'node:http'
import type { AddressInfo } from 'node:net'
import { afterEach, beforeEach, expect, it } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import type { HttpRequest } from '../../../../../src/core/runtime/network.ts'
import {
  type NodeRuntime,
  nodeRuntime,
} from '../../../../../src/core/runtime/nodejs/node-runtime.ts'

let runtime: NodeRuntime
let port: number
let heard: (readonly [IncomingMessage['method'], string | undefined, string])[]
let respond: RequestListener
const server = createServer((request, response) => {
  let body = ''
  request.on('data', (part) => {
    body += part
  })
  request.on('end', () => {
    heard.push([request.method, request.headers.host, body])
    respond(request, response)
  })
})

beforeEach(async () => {
  runtime = nodeRuntime()
  heard = []
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve))
  port = (server.address() as AddressInfo).port
})
afterEach(async () => {
  await runtime.close()
  server.closeAllConnections()
  await new Promise((resolve) => server.close(resolve))
})

const sendRequest = (more: Partial<HttpRequest> = {}) =>
  runtime.network.request({
    method: 'POST',
    url: `http://partner.example:${port}/hooks`,
    address: '127.0.0.1',
    headers: { 'webhook-id': 'a' },
    body: 'grüße',
    timeoutMs: 2_000,
    ...more,
  })

it('connects to the address it is given, whatever the name says, and follows no redirect', async () => {
  respond = (_, response) =>
    response.writeHead(302, { location: `http://127.0.0.1:${port}/inside` }).end()
  const { status, headers } = await sendRequest()
  expect([status, headers.location]).toEqual([302, `http://127.0.0.1:${port}/inside`])
  expect(heard).toEqual([['POST', `partner.example:${port}`, 'grüße']])
})

it('tells nobody there from no answer, and both from a certificate that is none', async () => {
  await expect(sendRequest({ url: 'http://partner.example:1/' })).rejects.toThrow(UnavailableError)
  await expect(sendRequest({ url: `https://partner.example:${port}/` })).rejects.toThrow(
    UnavailableError,
  )
  expect(heard).toEqual([])
  respond = () => {}
  await expect(sendRequest({ timeoutMs: 100 })).rejects.toThrow(OutcomeUnknownError)
  const stopping = new AbortController()
  const requested = sendRequest({ signal: stopping.signal })
  respond = () => stopping.abort(new Error('the node stops'))
  await expect(requested).rejects.toThrow(/the node stops/)
  respond = (request) => request.socket.destroy()
  await expect(sendRequest()).rejects.toThrow(OutcomeUnknownError)
})

it('an error names the origin, and not a path that may be a secret', async () => {
  respond = (request) => request.socket.destroy()
  const { message } = await sendRequest().catch((error) => error)
  expect(message).toBe(`no answer from http://partner.example:${port}: socket hang up`)
})

it('G-11: an endless body is cut off, and its status counts', async () => {
  let onInterrupted: (() => void) | undefined
  const interrupted = new Promise<void>((resolve) => {
    onInterrupted = resolve
  })
  respond = (_, response) => {
    response.writeHead(200)
    const more = (): void => {
      while (!response.destroyed && response.write('x'.repeat(65_536))) {}
    }
    response.on('drain', more).on('close', () => onInterrupted?.())
    more()
  }
  expect((await sendRequest()).status).toBe(200)
  await interrupted
})
