/** A namespace as the source or the target of a move of queues and logs, and copying between two of them. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import * as kit from 'holdfast/testing/engines'
import { afterAll, beforeAll, expect, onTestFinished } from 'vitest'
import { engines } from '../../../features/jobs/workflow/engines.mjs'

export interface Server {
  readonly engine: string
  url(): string
  /** Default: that of `engines`. */
  readonly driver?: object
}

/** One server for the tests of a suite. */
export function serverOf(engine: string): Server {
  let folder: string
  let server: { url: string; stop(): unknown }
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-move-messages-'))
    server = await engines[engine].start(kit, folder)
  }, 120_000)
  afterAll(async () => {
    await server?.stop()
    rmSync(folder, { recursive: true, force: true })
  })
  return { engine, url: () => server.url }
}

let namespaces = 0
export const newNamespace = (): string => `moved${namespaces++}`

export type Side = Awaited<ReturnType<typeof sideOf>>

export async function sideOf(server: Server, namespace = newNamespace()) {
  const { driver, end } = server.driver
    ? server
    : await engines[server.engine].connect(server.url())
  if (end !== undefined) onTestFinished(end)
  function newNode(options = {}) {
    const node = holdfast({ namespace, otherwise: driver, observe: [], ...options })
    onTestFinished(() => node.stop({ drainMs: 0 }))
    return node
  }
  const node = newNode()
  const context = { runtime: node.runtime, observer: node.observer, namespace }
  const transfer = await driver.transfer(context)
  onTestFinished(() => transfer.close())
  const names = () => Promise.all(kinds.map((kind) => transfer.collections[kind].names()))
  return { driver, node, newNode, transfer, names }
}

const kinds = ['queues', 'logs'] as const

/** Each page has gone through JSON. */
export async function* pagesOf({ transfer }: Side) {
  for (const kind of kinds) {
    for (const name of await transfer.collections[kind].names()) {
      let after: string | undefined
      do {
        const page = await transfer.collections[kind].read(name, after)
        yield { kind, name, isFirst: !after, items: JSON.parse(JSON.stringify(page.items)) }
        after = page.next
      } while (after !== undefined)
    }
  }
}

/** What must be equal on both sides, in an order of its own. */
export async function contentsOf(side: Side): Promise<string[]> {
  const contents: string[] = []
  for await (const { kind, name, items } of pagesOf(side))
    for (const { local: _, ...item } of items) contents.push(JSON.stringify([kind, name, item]))
  return contents.sort()
}

/** Writes every page twice, as after a crash, and compares both sides. */
export async function move(source: Side, target: Side, afterWrite?: () => Promise<unknown>) {
  expect(await target.names()).toEqual([[], []])
  await source.transfer.prepare(kinds)
  await target.transfer.prepare(kinds)
  let state: string | undefined
  for await (const { kind, name, isFirst, items } of pagesOf(source)) {
    const before = isFirst ? undefined : state
    for (const _ of ['lost', 'repeated']) {
      state = await target.transfer.collections[kind].write(name, items, before)
      await afterWrite?.()
    }
  }
  const contents = await contentsOf(source)
  expect(await contentsOf(target)).toEqual(contents)
  return contents
}

export const range = (count: number): number[] => Array.from({ length: count }, (_, at) => at)
export const until = (check: () => unknown, timeout = 20_000) =>
  expect.poll(check, { interval: 10, timeout }).toBeTruthy()
