/** Today's build meets runs that release 0.3 began, with changed code. `write.mjs` makes the file that holds them. */
import fs from 'node:fs'
import { join } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { beforeAll, describe, expect, it } from 'vitest'
import { newStore, project } from '../stores.mjs'
import { deployCases } from './builds.mjs'
import { cancelled, done, goingOn, parking } from './cases.mjs'

let file: string
let worker: Awaited<ReturnType<typeof deployCases>>

beforeAll(async () => {
  const store = await newStore('sqlite')
  file = join(store.address.folder, 'runs.db')
  fs.writeFileSync(file, gunzipSync(fs.readFileSync(new URL('0.3.db.gz', import.meta.url))))
  worker = await deployCases(project, file, ({ after }) => after)
  return () => worker.stop().finally(store.stop)
})

async function whenSettled(id: string) {
  const find = () => worker.runs[id].find(id)
  await expect.poll(async () => (await find()).status).toMatch(/parked|completed|failed|cancelled/)
  return find()
}

describe('a run that 0.3 began', () => {
  for (const [id, { ran = ['added', 'ship'] }] of Object.entries<{ ran?: string[] }>(goingOn)) {
    it(`goes on with ${id}`, async () => {
      await worker.runs[id].signal(id, 'go')
      expect(await whenSettled(id)).toMatchObject({ status: 'completed', result: 'ship' })
      expect(done(id)).toEqual(ran)
    })
  }

  for (const id of Object.keys(parking)) {
    it(`is parked by ${id}, with no work done`, async () => {
      await worker.runs[id].signal(id, 'go')
      const { parked } = await whenSettled(id)
      expect([parked?.cause, done(id)]).toEqual(['code', []])
    })
  }

  for (const id of Object.keys(cancelled)) {
    it(`runs nothing new after ${id}`, async () => {
      expect(await worker.runs[id].cancel(id)).toBe(true)
      const { parked } = await whenSettled(id)
      expect([parked?.cause, done(id)]).toEqual(['code', []])
    })
  }

  it('ends after a rollback, if it was parked', async () => {
    await worker.stop()
    worker = await deployCases(project, file, ({ before }) => before)
    for (const [ids, status, work] of [
      [Object.keys(parking), 'completed', ['ship']],
      [Object.keys(cancelled), 'cancelled', ['undo charge', 'undo reserve']],
    ] as const) {
      for (const id of ids) {
        await expect.poll(() => worker.runs[id].find(id), { message: id }).toMatchObject({ status })
        expect(done(id), id).toEqual(work)
      }
    }
  })
})
