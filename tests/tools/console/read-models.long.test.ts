/**
 * Search indexes, projections and the events of a key in a real browser.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { expect, it, onTestFinished } from 'vitest'
import { aggregate, projection, searchIndex, tableChanges } from '../../../src/api/data.ts'
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../src/index.ts'
import { flawsOnPhone, keepPicture, openBrowser, openPage } from './browser.ts'
import { servedConsole } from './stored-work.ts'

const markup = '<img src=x> 订单&7'

function application() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-read-models-'))
  onTestFinished(() => rmSync(folder, { recursive: true }))
  const db = new DatabaseSync(join(folder, 'shop'))
  db.exec(`CREATE TABLE products (id INTEGER PRIMARY KEY, name TEXT, price);
    INSERT INTO products VALUES (1, 'soap', 3), (2, 'candle', 5), (3, 'oil', 7)`)
  const database = sqlite(db)
  const faults = { isBroken: false, loading: Promise.resolve() }

  function deploy(version: number) {
    const otherwise = sqlite(join(folder, 'state'))
    const node = holdfast({ namespace: 'shop', otherwise, database, observe: [] })
    const changes = tableChanges(node, 'products', { table: 'products', key: 'id' })
    async function load(ids) {
      await faults.loading
      const rows = ids.flatMap((id) => db.prepare('SELECT * FROM products WHERE id = ?').all(id))
      return new Map(rows.map((row) => [row.id, row]))
    }
    const fields = { name: 'text', price: 'number' } as const
    const source = { changes, load }
    const products = searchIndex(node, 'products', { generation: version, fields, source })
    const orders = aggregate(node, 'order', { initial: 0, apply: (count) => count + 1 })
    const define = (name: string, options: object) =>
      projection(node, name, {
        from: orders,
        into: database,
        tables: { [name]: (table) => `CREATE TABLE ${table} (id TEXT)` },
        apply(_tx, { line }, key) {
          if (faults.isBroken && key === markup && line === 22) throw new Error('no tax rate')
        },
        ...options,
      })
    const overview = define('overview', { version })
    const invoices = define('invoices', { onFailure: 'park' })
    return { node, products, orders, overview, invoices }
  }
  return { db, faults, deploy }
}

it('shows rebuilds, what holds them up, and the events of a key to operators only', async () => {
  const { db, faults, deploy } = application()
  const first = deploy(1)
  await first.node.start()
  const place = (orders, key: string) =>
    orders.run(key, (count) => [{ line: count + 1, note: '<b>留在门口</b>' }], {
      metadata: { user: 'ann' },
    })
  await first.invoices.park(markup)
  for (let line = 1; line <= 23; line += 1) await place(first.orders, markup)
  await first.overview.wait((await place(first.orders, 'order-8')).position)
  await first.products.ready()
  await first.node.stop()

  let finishLoading = () => {}
  faults.loading = new Promise((resolve) => {
    finishLoading = resolve
  })
  faults.isBroken = true
  const { node, products, invoices } = deploy(2)
  const [served, browser] = [await servedConsole(node), await openBrowser()]
  onTestFinished(() => browser.close().then(finishLoading).then(served.close))
  const { page, complaints } = await openPage(browser, served.url)
  page.setDefaultTimeout(40_000)
  const see = (text) => page.getByRole('main').getByText(text).first().waitFor()
  const seeIn = (row: string, text) => page.locator(`[data-row="${row}"]`).getByText(text).waitFor()

  await see('The rebuild of the projection overview is blocked')
  await see('1 parked key in the projection invoices')
  await page.getByRole('navigation').getByRole('link', { name: 'Read models' }).click()
  await seeIn('products', 'generation 2: 0 of about 3')
  await seeIn('overview', /^version 2: \d+ of 24$/)
  await see('invoices: parked until resume(); lacks 23 commands')
  await see(/no tax rate/)
  await keepPicture(page, 'read-models')
  await expect.poll(() => flawsOnPhone(page), { timeout: 10_000 }).toEqual([])

  finishLoading()
  await products.ready()
  db.exec(`UPDATE products SET price = 'free' WHERE id = 2`)
  await see(/^products: the row 2 cannot be indexed/)
  await keepPicture(page, 'read-models-rows')
  await expect.poll(() => flawsOnPhone(page), { timeout: 10_000 }).toEqual([])

  const revisions = () => page.locator('[data-revision] b').allTextContents()
  await page
    .getByRole('link', { name: `order ${markup}` })
    .last()
    .click()
  await see('Revision 22')
  expect(await revisions()).toEqual(['Revision 22', 'Revision 23'])
  await see('"<b>留在门口</b>"')
  expect(await page.locator('main img, main pre b').count()).toBe(0)
  await keepPicture(page, 'read-models-events')
  await expect.poll(() => flawsOnPhone(page), { timeout: 10_000 }).toEqual([])
  await page.getByRole('button', { name: 'Show events' }).click()
  await page.getByRole('link', { name: 'Later' }).click()
  await see('Revision 23')
  expect(await revisions()).toEqual(['Revision 21', 'Revision 22', 'Revision 23'])
  const address = new URL(page.url()).hash
  await page.getByRole('textbox', { name: 'Key' }).fill('order-9')
  await page.keyboard.press('Enter')
  await see('No events, or they were erased.')

  const viewer = (await openPage(browser, `${served.url}support${address}`)).page
  await viewer.getByText('Only operators can see events.').waitFor()
  await viewer.close()

  faults.isBroken = false
  await invoices.resume(markup)
  await page.goto(`${served.url}#/read-models`)
  for (const name of ['products', 'overview', 'invoices']) await seeIn(name, 'following')
  expect(complaints).toEqual([])
}, 240_000)
