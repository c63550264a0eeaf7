/** A namespace as the source or the target of a move of jobs, and copying between two of them. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import * as kit from 'holdfast/testing/engines'
import { afterAll, beforeAll, onTestFinished } from 'vitest'
import { silentObserver } from '../../../../src/api/observability.ts'
import { nodeRuntime } from '../../../../src/api/runtime/nodejs.ts'
import type { JobStore } from '../../../../src/core/ports/jobs/job-store.ts'
import type { Collection } from '../../../../src/core/ports/transfer/collection.ts'
import type { JobItem } from '../../../../src/core/ports/transfer/job-items.ts'
import { engines } from '../../../features/jobs/workflow/engines.mjs'

export interface Side {
  readonly store: JobStore
  readonly jobs: Collection<JobItem>
}

let namespaces = 0

export function newContext() {
  const runtime = nodeRuntime()
  onTestFinished(() => runtime.close())
  return { runtime, namespace: `moved${namespaces++}`, observer: silentObserver, ports: ['jobs'] }
}

export async function sideOf(driver, context = newContext()): Promise<Side> {
  const transfer = await driver.transfer(context)
  onTestFinished(() => transfer.close())
  await transfer.prepare(['jobs'])
  const stores = await driver.open(context)
  onTestFinished(() => stores.close())
  return { store: stores.jobs, jobs: transfer.collections.jobs }
}

/** One server for the tests of a suite. Each side is a new namespace on it. */
export function serverOf(engine: string) {
  let folder: string
  let server: { url: string; stop(): unknown }
  beforeAll(async () => {
    folder = mkdtempSync(join(tmpdir(), 'holdfast-move-jobs-'))
    server = await engines[engine].start(kit, folder)
  }, 120_000)
  afterAll(async () => {
    await server?.stop()
    rmSync(folder, { recursive: true, force: true })
  })
  async function driver() {
    const { driver, end } = await engines[engine].connect(server.url)
    if (end !== undefined) onTestFinished(end)
    return driver
  }
  return { url: () => server.url, driver, side: async () => sideOf(await driver()) }
}

/** Each page has gone through JSON. */
export async function* pagesOf(
  { jobs }: Pick<Side, 'jobs'>,
  name: string,
): AsyncGenerator<JobItem[]> {
  let after: string | undefined
  do {
    const page = await jobs.read(name, after)
    yield JSON.parse(JSON.stringify(page.items))
    after = page.next
  } while (after !== undefined)
}

/** Writes every page twice, as after a crash. */
export async function copy(
  source: Side,
  target: Side,
  afterPage?: () => Promise<unknown>,
): Promise<void> {
  for (const name of await source.jobs.names()) {
    let state: string | undefined
    for await (const items of pagesOf(source, name)) {
      await target.jobs.write(name, items, state)
      state = await target.jobs.write(name, items, state)
      await afterPage?.()
    }
  }
}

/** What must be equal on both sides, by name, type, id and position. */
export async function contentsOf(side: Side): Promise<Record<string, unknown>> {
  const contents: Record<string, unknown> = {}
  for (const name of await side.jobs.names()) {
    for await (const items of pagesOf(side, name)) {
      for (const { local: _, ...item } of items) {
        const key = [name, item.type, item.id, item.position].filter(Boolean).join(' ')
        if (key in contents) throw new Error(`${key} was read twice`)
        contents[key] = item
      }
    }
  }
  return contents
}
