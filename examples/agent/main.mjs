/** An AI agent as a workflow: it streams text, waits for approval, and survives a kill of its worker. Needs zod. */
/**
 * An agent that streams text to a browser, waits for a person's approval of a tool call, and survives a kill -9 of its worker.
 * It needs no server and no model.
 *
 *   node examples/agent/main.mjs           plays the browser and the person, kills the worker in mid-stream, and exits
 *   node examples/agent/main.mjs --serve   stays up for your browser, and replaces each worker that you kill
 *
 * What to notice: the second worker repeats only the interrupted call of the model, the reader drops the words of the first
 * attempt, and a reader that reconnects gets no event twice. Copy `agent.mjs`, `server.mjs`, `transcript.mjs` and `page.html`.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { defineAgent } from './agent.mjs'
import { serve } from './server.mjs'
import { createTranscript } from './transcript.mjs'

const { values } = parseArgs({ options: { serve: { type: 'boolean' } } })
const folder = mkdtempSync(join(tmpdir(), 'holdfast-example-'))
const file = join(folder, 'agent.db')
const node = holdfast({ namespace: 'examples', otherwise: sqlite(file) })
const agent = defineAgent(node, { concurrency: 0 })
await node.start()
const server = await serve(agent)
const origin = `http://127.0.0.1:${server.address().port}`
let worker

function startWorker(...args) {
  worker = fork(new URL('worker.mjs', import.meta.url), ['--file', file, ...args])
}

async function killWorker() {
  worker.removeAllListeners('exit')
  if (worker.kill('SIGKILL')) await once(worker, 'exit')
}

function keepWorkerRunning() {
  startWorker('--word-ms', '400')
  console.log(`to crash the worker: kill -9 ${worker.pid}`)
  worker.once('exit', (_code, signal) => signal === 'SIGKILL' && keepWorkerRunning())
}

async function post(path, body) {
  const headers = { 'content-type': 'application/json' }
  const response = await fetch(origin + path, {
    method: 'POST',
    headers,
    body: JSON.stringify(body),
  })
  return { status: response.status, ...(await response.json()) }
}

/** Does what a browser's `EventSource` does. Each call of its result is a new connection, which resumes after the last event. */
function createReader(id, transcript) {
  const headers = {}
  return async function readUntil(isLast) {
    const response = await fetch(`${origin}/runs/${id}/events`, { headers })
    let rest = ''
    for await (const chunk of response.body.pipeThrough(new TextDecoderStream())) {
      const blocks = (rest + chunk).split('\n\n')
      rest = blocks.pop()
      for (const block of blocks) {
        headers['last-event-id'] = /^id: (.*)/.exec(block)?.[1]
        const event = JSON.parse(block.slice(block.indexOf('data: ') + 'data: '.length))
        transcript.add(event)
        if (isLast(event)) return event
      }
    }
    throw new Error(`the stream ended early, with the status ${response.status}`)
  }
}

async function play() {
  startWorker('--word-ms', '20', '--hang-after', '4')
  const { id } = await post('/runs', { prompt: 'My kettle arrived broken.' })
  const transcript = createTranscript()
  const readUntil = createReader(id, transcript)

  await readUntil(({ text }) => text === ' order')
  console.log(`on screen: ${transcript.text()}`)
  await killWorker()
  console.log(`the worker died of ${worker.signalCode}`)

  startWorker('--word-ms', '20')
  await readUntil(({ type }) => type === 'text')
  console.log(`on screen, from the next attempt: ${transcript.text()}`)
  const { turn, call } = await readUntil(({ type }) => type === 'approval')
  console.log(`on screen: ${transcript.text()}`)
  console.log(`waiting for approval: ${call.name} ${JSON.stringify(call.input)}`)

  const stale = await post(`/runs/${id}/decision`, { turn: turn - 1, isApproved: true })
  console.log(`a stale click: ${stale.status}, ${stale.error}`)
  const approved = await post(`/runs/${id}/decision`, { turn, isApproved: true })
  console.log(`the approval: ${approved.status}`)
  const { status } = await readUntil(({ type }) => type === 'end')
  console.log(`${status}:\n${transcript.text()}`)
}

try {
  if (values.serve) {
    console.log(`open ${origin}/`)
    keepWorkerRunning()
    await Promise.race([once(process, 'SIGINT'), once(process, 'SIGTERM')])
  } else await play()
} finally {
  await killWorker()
  server.close()
  server.closeAllConnections()
  await node.stop()
  rmSync(folder, { recursive: true, force: true })
}
