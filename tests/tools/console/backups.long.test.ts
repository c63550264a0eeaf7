/** The panel of backups in a real browser, over a real archive that gets damaged. */
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { serve } from '@hono/node-server'
import { expect, it, onTestFinished } from 'vitest'
import { files } from '../../../src/api/drivers/files.ts'
import { sqliteLedger } from '../../features/recovery/backup/databases.ts'
import { defined } from '../../features/recovery/backup/fixture.ts'
import { openBrowser, openPage } from './browser.ts'

// Only the built package has the page.
const built = new URL('../../../dist/api/console.js', import.meta.url).href
const { dashboard }: typeof import('../../../src/api/console.ts') = await import(built)

it('PI-6: Settings shows a backup with its gap, and an operator’s drill names the damage', async () => {
  const ledger = await sqliteLedger()
  const earlier = defined(ledger)
  await earlier.node.start()
  await earlier.seen('backupTaken')
  await earlier.stop()
  const store = await files(earlier.folder).objectStore()
  let isDamaged = false
  // A new base backup would repair the damage, and clear the failure from the page.
  const create = async (key, bytes) => {
    if (isDamaged && key.includes('-base/')) throw new Error('the disk is full')
    return store.create(key, bytes)
  }
  const to = { objectStore: async () => ({ ...store, create }) }
  const { node, seen } = defined(ledger, { to, logEveryMs: 1_000 })
  const handler = dashboard(node, { allow: () => true })
  const server = serve({ fetch: (request) => handler(request), hostname: '127.0.0.1', port: 0 })
  onTestFinished(() => void server.close())
  await Promise.all([once(server, 'listening'), node.start(), seen('backupVerified', 2)])
  const browser = await openBrowser()
  onTestFinished(() => browser.close())
  const { port } = server.address() as AddressInfo
  const { page, complaints } = await openPage(browser, `http://127.0.0.1:${port}/#/settings`)
  page.setDefaultTimeout(120_000)

  await page.getByText('ledger cannot be restored to a moment from').waitFor()
  isDamaged = true
  rmSync(join(earlier.archive, '2-base/1'))
  await page.getByRole('button', { name: 'Verify now' }).click()
  await page.getByText(/The drill of ledger fails: .*2-base\/1 is missing/).waitFor()
  expect(complaints).toEqual([])
})
