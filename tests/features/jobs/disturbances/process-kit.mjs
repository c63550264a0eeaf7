// What the program of a test process needs: a node of the build under test, the history, and commands from the test.
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

export const settings = JSON.parse(process.argv[2])
const { build, engine, url, folder, name, namespace = 'shop' } = settings
const { exports } = JSON.parse(readFileSync(join(build, 'package.json'), 'utf8'))

/** Imports a public entry point of the build, such as `./jobs`. */
export function load(entry) {
  const targets = exports[entry].default
  return import(pathToFileURL(join(build, targets.node ?? targets.default)).href)
}

const { holdfast } = await load('.')
const driver = (await load(`./drivers/${engine}`))[engine](url)
export const node = holdfast({ namespace, otherwise: driver })

export function record(event) {
  const line = JSON.stringify({ ...event, process: name, atMs: Date.now() })
  appendFileSync(join(folder, 'history.jsonl'), `${line}\n`)
}

/** The messages of an error and its causes. */
export const messagesOf = (error) =>
  error ? [error.message, messagesOf(error.cause)].filter(Boolean).join(' < ') : undefined

/** A gate is a file, so it stays open for a process that starts later. */
export async function untilOpen(gate, signal) {
  while (!existsSync(join(folder, `${gate}.gate`))) await sleep(50, undefined, { signal })
}

/** Records the start and the end of a handler or step. */
export async function recorded(execution, signal, work) {
  record({ type: 'started', ...execution })
  try {
    const result = await work()
    record({
      type: 'finished',
      ...execution,
      how: signal.aborted ? 'aborted' : 'returned',
      hasResult: true,
    })
    return result
  } catch (error) {
    record({ type: 'finished', ...execution, how: signal.aborted ? 'aborted' : 'threw' })
    throw error
  }
}

/** Starts the node, and runs the commands of the test until SIGTERM. */
export async function serve(commands, served = node) {
  process.on('disconnect', () => process.exit(1))
  process.on('message', async ({ call, command, args }) => {
    try {
      process.send({ call, value: await commands[command](...args) })
    } catch (error) {
      process.send({ call, error: messagesOf(error) })
    }
  })
  process.once('SIGTERM', async () => {
    await served.stop({ drainMs: 2_000 })
    process.exit(0)
  })
  await served.start()
  process.send({ call: 0 })
}
