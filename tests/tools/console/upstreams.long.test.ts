/**
 * The endpoints of an upstream in a real browser.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { roundRobin, upstream } from '../../../src/api/services.ts'
import { backend } from '../../features/services/gateway/fixture.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

it('shows the endpoints of an upstream, and why one is ejected', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-upstreams-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const endpoints = await Promise.all(
    [200, 200, 500].map((status) => backend((_, response) => response.writeHead(status).end())),
  )
  const node = nodeOn(sqlite(join(folder, 'state')))
  const users = upstream(node, 'users', { endpoints, timeoutMs: 60_000, balancer: roundRobin() })
  await node.start()
  const [served, browser] = [await servedConsole(node), await openBrowser()]
  onTestFinished(() => browser.close().then(served.close))
  const calls = setInterval(() => users.fetch('/').catch(() => {}), 100)
  onTestFinished(() => clearInterval(calls))
  const { page } = await openPage(browser, `${served.url}#/services`)
  page.setDefaultTimeout(60_000)
  await page.getByRole('row', { name: /users.*ejected.*in a row: HTTP 500/ }).waitFor()
  await expect.poll(() => flawsOnPhone(page), { timeout: 30_000 }).toEqual([])
  await keepPicture(page, 'upstreams')
}, 240_000)
