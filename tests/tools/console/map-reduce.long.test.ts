/** The panel of jobs in a real browser. */
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { serve } from '@hono/node-server'
import { expect, it, onTestFinished } from 'vitest'
import { z } from 'zod'
import { jsonLines, mapReduce } from '../../../src/api/compute.ts'
import { startedNode } from '../../features/batch/map-reduce/fixture.ts'
import { flawsOnPhone, openBrowser, openPage } from './browser.ts'

// Only the built package has the page.
const built = new URL('../../../dist/api/console.js', import.meta.url).href
const { dashboard }: typeof import('../../../src/api/console.ts') = await import(built)

it('Compute shows progress and the place of a bad line, and an operator cancels a job', async () => {
  const { node, folder } = await startedNode()
  writeFileSync(`${folder}/bad`, '1\n{\n')
  writeFileSync(`${folder}/stuck`, '1\n2\n3\n')
  const schema = z.number().refine((number) => number < 3 || once(node.signal, 'abort'))
  const sold = mapReduce(node, 'sold', { schema, map: () => [], reduce: () => 0, concurrency: 3 })
  await sold.run(jsonLines(`${folder}/bad`, { skipMax: 1 }), { id: 'september' })
  await expect(sold.run(jsonLines(`${folder}/bad`), { id: 'october' })).rejects.toThrow()
  await sold.begin(jsonLines(`${folder}/stuck`, { splitBytes: 2 }), { id: 'november' })
  const handler = dashboard(node, { allow: () => true })
  const server = serve({ fetch: (request) => handler(request), hostname: '127.0.0.1', port: 0 })
  onTestFinished(() => void server.close())
  await once(server, 'listening')
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { port } = server.address() as AddressInfo
  const { page, complaints } = await openPage(browser, `http://127.0.0.1:${port}/#/compute`)
  page.setDefaultTimeout(120_000)

  const jobs = page.getByRole('table', { name: 'Jobs' })
  for (const text of [
    'map: 2 of 3 tasks done, 1 running',
    'bad:2: SyntaxError',
    '1 record skipped',
  ]) {
    await jobs.getByText(text).waitFor()
  }
  expect(await flawsOnPhone(page)).toEqual([])
  await page.getByRole('button', { name: 'Cancel …' }).click()
  await page.getByRole('button', { name: 'Cancel the job' }).click()
  await expect(sold.wait('november')).rejects.toThrow('an operator asked for it')
  expect(complaints).toEqual([])
})
