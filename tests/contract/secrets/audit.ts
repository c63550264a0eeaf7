/**
 * A process whose outputs are searched for a secret: events, metrics, spans, errors, and all that a viewer of the console gets.
 */
import { inspect } from 'node:util'
import * as v from 'valibot'
import { dashboard } from '../../../src/api/console.ts'
import { traceRecorder } from '../../../src/api/observability.ts'
import { noSpan } from '../../../src/core/observability/observer.ts'
import type { HoldfastNode } from '../../../src/index.ts'
import { check, eventually, patienceMs, succeeds } from '../harness/checks.ts'
import { Scene } from '../harness/scene.ts'
import type { Engine } from '../probe.ts'

/** No pattern of redaction knows it or the names that it is given, and a parser's quotation of ten characters has it whole. */
export const secret = 'Plover73'
export const data = { card: secret }
export const headers = { 'x-card': secret }
/** The messages of this library quote the value. */
export const schema = v.object({ card: v.string(), cents: v.optional(v.number()) })
export const mismatch = { card: secret, cents: secret }

export function fail(): never {
  const mismatched = new v.ValiError(v.safeParse(schema, mismatch).issues)
  const thrown = [{ status: 402, request: data }, [secret], mismatched]
  const error = new AggregateError(thrown, 'the ledger is closed', { cause: data })
  // Printing an error shows all that the application has put there, so only descriptions may reach an output.
  throw Object.assign(error, { body: JSON.stringify(data), [inspect.custom]: () => error.stack })
}

export interface Audit {
  readonly node: HoldfastNode
  readonly scene: Scene
  readonly url: string
  /** The call must fail. Its error is an output. */
  fails(call: () => unknown): Promise<void>
  /** Adds an output, such as the response to another party. */
  record(output: unknown): void
  /** Waits for an event. */
  until(event: string): Promise<void>
  /** Reads the console as a viewer. It is also called at the end, so call it for a state that passes. */
  look(): Promise<void>
}

export type SecretsCase = (audit: Audit) => Promise<unknown>

/** @returns each place where an output has the secret, with the text around it. */
export async function findLeaks(engine: Engine, url: string, run: SecretsCase): Promise<string[]> {
  const outputs: unknown[] = []
  const record = (...output) => void outputs.push(output)
  const viewerCommands = new Map()
  const recorders = []
  const observer = {
    event: record,
    count: record,
    measure: record,
    command(name, { access }, command) {
      if (access === 'view') viewerCommands.set(name, command)
      return () => viewerCommands.delete(name)
    },
    span(name, options, work) {
      record(name, options)
      return work({ ...noSpan, set: record, rename: record })
    },
  }
  function nodeOptions() {
    recorders.push(traceRecorder())
    return { observe: [observer, recorders.at(-1)] }
  }
  const probe = { nodeOptions, define() {} }
  const scene = new Scene(probe, engine, url)
  try {
    const { node, events, url: ownUrl } = await scene.define()
    const handle = dashboard(node, { allow: () => 'view' })

    async function look() {
      const get = async (route) => {
        const body = await (await handle(new Request(`http://127.0.0.1/?api=work/${route}`))).json()
        record(route, body)
        return body.output
      }
      // The live stream has these sections.
      record(await node.publications.read())
      await readStoredWork(get)
      for (const [name, command] of viewerCommands)
        record(name, await Promise.allSettled([(async () => command({}, node))()]))
      for (const traces of recorders)
        record(traces.find().map(({ traceId }) => traces.read(traceId)))
    }

    const running = run({
      node,
      scene,
      url: ownUrl,
      look,
      record,
      until: (name) => eventually(() => events.some((one) => one.name === name), `no ${name}`),
      async fails(call) {
        const [{ status, reason }] = await Promise.allSettled([(async () => call())()])
        check(status === 'rejected', `${call} did not fail`)
        check(!(reason instanceof TypeError), `${call} is broken`, reason)
        record(reason)
      },
    })
    await succeeds(running, 'the case', 3 * patienceMs)
    await look()
  } finally {
    await scene.close()
  }
  const unlimited = { depth: null, maxArrayLength: null, maxStringLength: null }
  const around = new RegExp(`.{0,200}${secret}.{0,40}`, 'gis')
  return outputs
    .map((output) => inspect(output, unlimited))
    .filter((text) => text.toLowerCase().includes(secret.toLowerCase()))
    .flatMap((text) => text.match(around))
}

/** Opens every list and every entry. */
async function readStoredWork(get): Promise<void> {
  for (const route of ['workers', 'actions', 'locks&internal', 'rules', 'rule-history'])
    await get(route)
  for (const kind of await get('kinds')) {
    const { names, statuses } = await get(`names&kind=${kind}`)
    for (const { name } of names) {
      const of = `kind=${kind}&name=${encodeURIComponent(name)}`
      for (const { status } of statuses) {
        for (const { id } of (await get(`list&${of}&status=${status}`))?.entries ?? []) {
          await get(`show&${of}&id=${encodeURIComponent(id)}`)
          await get(`find&id=${encodeURIComponent(id)}`)
        }
      }
    }
  }
}
