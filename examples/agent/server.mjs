/**
 * The agent's web server. It keeps no state, so any instance can serve any run.
 *
 * What to notice: the stream's cursor is the id of each server-sent event. A browser that reconnects sends it back as
 * `Last-Event-ID`, and misses nothing. There is no login here: add yours, and check who owns the run.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { json } from 'node:stream/consumers'

const bodyBytesMax = 10_000
const files = new Map([
  ['/', { name: 'page.html', type: 'text/html' }],
  ['/transcript.mjs', { name: 'transcript.mjs', type: 'text/javascript' }],
])

export async function serve(agent) {
  const server = createServer((request, response) => {
    route(agent, request, response).catch((error) => {
      const status = statusOf(error)
      if (status === 500) console.error(error)
      if (response.headersSent) response.destroy()
      else send(response, status, { error: status === 500 ? 'try again' : error.message })
    })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  return server
}

function statusOf(error) {
  if (error instanceof SyntaxError || error.outcome === 'invalid') return 400
  return ['refused', 'not-running'].includes(error.code) ? 409 : 500
}

function send(response, status, body) {
  response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
}

async function route(agent, request, response) {
  const { method, url, headers } = request
  const [, id, action] = /^\/runs\/([\w-]+)\/(events|decision)$/.exec(url) ?? []
  if (method === 'GET' && files.has(url)) {
    const { name, type } = files.get(url)
    response.writeHead(200, { 'content-type': `${type}; charset=utf-8` })
    return response.end(readFileSync(new URL(name, import.meta.url)))
  }
  if (method === 'GET' && action === 'events') return sendEvents(agent, id, request, response)
  if (method !== 'POST' || (url !== '/runs' && action !== 'decision'))
    return send(response, 404, { error: 'not found' })

  // A form on another site cannot send this type.
  if (headers['content-type'] !== 'application/json')
    return send(response, 415, { error: 'send application/json' })
  if (!(Number(headers['content-length']) <= bodyBytesMax))
    return send(response, 413, { error: `send a content-length of at most ${bodyBytesMax}` })
  const body = await json(request)
  if (url === '/runs') return send(response, 201, { id: (await agent.begin(body?.prompt)).id })
  await agent.ask(id, 'decide', body, { signal: closeSignal(response) })
  send(response, 200, {})
}

function closeSignal(response) {
  const closed = new AbortController()
  response.once('close', () => closed.abort())
  return closed.signal
}

async function sendEvents(agent, id, request, response) {
  const signal = closeSignal(response)
  const items = agent.stream(id, 'events', { after: request.headers['last-event-id'], signal })
  // Sent with the first event, so an unknown run or cursor still gets an error status.
  response.setHeader('content-type', 'text/event-stream').setHeader('cache-control', 'no-store')
  for await (const { value, step, attempt, cursor } of items) {
    response.write(`id: ${cursor}\ndata: ${JSON.stringify({ ...value, step, attempt })}\n\n`)
  }
  if (signal.aborted) return
  // Without a last event, the browser would reconnect forever.
  const { status } = await agent.wait(id)
  response.end(`data: ${JSON.stringify({ type: 'end', status })}\n\n`)
}
