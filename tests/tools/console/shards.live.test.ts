/**
 * Buckets, their sizes, findings and a running resharding in a real browser.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, it, onTestFinished } from 'vitest'
import { byHash, shards } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { nodeOn, servedConsole } from './stored-work.ts'

it('shows the rows of each bucket, findings in the schema and the data, and a resharding that waits for its target', async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-shards-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const files = ['a', 'b'].map((name) => new DatabaseSync(join(folder, name)))
  for (const file of files)
    file.exec(`CREATE TABLE orders (user_id INT, line INT, PRIMARY KEY (user_id, line));
      CREATE TABLE visits (user_id INT, code INT);
      CREATE UNIQUE INDEX visit_codes ON visits (code)`)
  files[0].exec(`WITH RECURSIVE n(i) AS (VALUES (0) UNION SELECT i + 1 FROM n WHERE i < 2199)
    INSERT INTO orders SELECT i / 2, i FROM n`)
  const [a, target] = files.map((file) => sqlite(file))
  let isDown = false
  const b = {
    ...target,
    session: () => (isDown ? Promise.reject(new Error('no route')) : target.session()),
  }
  const [first, node] = [1, 2].map(() => nodeOn(sqlite(join(folder, 'state'))))
  const options = {
    placement: byHash({ buckets: 16 }),
    tables: { orders: 'user_id', visits: 'user_id' },
  }
  await shards(first, 'shop', { ...options, databases: { a } })
    .shard(1)
    .transaction(() => {})
  await first.stop()
  const { resharding } = shards(node, 'shop', { ...options, databases: { a, b } })
  await node.start()
  const [served, browser] = [await servedConsole(node), await openBrowser()]
  onTestFinished(() => browser.close().then(served.close))
  const { page } = await openPage(browser, `${served.url}#/shards`)
  page.setDefaultTimeout(60_000)
  const see = (text) => page.getByRole('main').getByText(text).first().waitFor()

  await page.getByRole('button', { name: 'Count rows' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Count rows' }).click()
  await see(/^2,200 rows at/)
  expect(await page.getByTitle(/^bucket \d+, [1-9]\d* rows$/).count()).toBe(16)

  await see('The data has not been verified.')
  await see(/^Error in visits/)
  for (const file of files) file.exec('INSERT INTO visits VALUES (4711, 1)')
  await page.getByRole('button', { name: 'Verify data' }).click()
  await page.getByRole('dialog').getByRole('button', { name: 'Verify data' }).click()
  await see(/^Verified at .*: 1 finding\./)
  await see('1 row of visits in b')
  await see('Such as: 4711')
  await expect.poll(() => flawsOnPhone(page), { timeout: 30_000 }).toEqual([])
  await keepPicture(page, 'shards-findings')

  const viewer = (await openPage(browser, `${served.url}support#/shards`)).page
  await viewer.getByText('1 row of visits in b').waitFor({ timeout: 60_000 })
  expect(await viewer.getByText(/4711|Verify data/).count()).toBe(0)
  await viewer.close()
  files[1].exec('DELETE FROM visits')
  for (const file of files) file.exec('DROP INDEX visit_codes')

  isDown = true
  await resharding.begin({ databases: ['a', 'b'] }, { id: 'grow' })
  await see('The resharding grow is running: 0 of 8 buckets moved.')
  await see(/cannot be read: .*no route/)
  await expect.poll(() => flawsOnPhone(page), { timeout: 30_000 }).toEqual([])
  await keepPicture(page, 'shards')
  isDown = false
  await resharding.wait('grow')
  await page.getByRole('img', { name: '8 buckets in b' }).waitFor()
}, 240_000)
