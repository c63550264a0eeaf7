/** S60: a visitor tries everything on the shop's page, in a real browser. Then the books are forged, to try the invariants. */
import { writeFileSync } from 'node:fs'
import { DatabaseSync } from 'node:sqlite'
import type { Browser, Page } from 'playwright-core'
import { afterAll, beforeAll, expect, it } from 'vitest'
import type { InvariantReport } from '../../../examples/shop/audit/books.ts'
import { keepPicture, openBrowser, openPage } from '../../tools/console/browser.ts'
import { type RunningShop, shops, until } from './running-shop.ts'

const house = shops()
const patientMs = 200_000
let shop: RunningShop
let browser: Browser
let page: Page

beforeAll(async () => {
  ;[browser, shop] = await Promise.all([openBrowser(), house.startShop()])
  page = (await openPage(browser, shop.url)).page
  page.setDefaultTimeout(patientMs)
  await page.getByRole('link', { name: 'Open the shop' }).click()
})
afterAll(async () => {
  await browser?.close()
  await house.close()
})

const panel = (name: string) => page.getByRole('region', { name })
const press = (name: string) => page.getByRole('button', { name, exact: true }).click()
const shows = (name: string, text: string | RegExp) => panel(name).getByText(text).first().waitFor()
const checks = async () => (await shop.get<Partial<InvariantReport>>('/api/invariants')).body.checks

/** On a slow machine a request can time out, and a visitor would press again. */
const insist = (name: string, button: string, response: RegExp) =>
  until(
    `${button} to answer ${response}`,
    async () => {
      await press(button)
      return (
        response.exec(
          (await panel(name).locator('output', { hasNotText: 'Working' }).textContent()) ?? '',
        ) ?? undefined
      )
    },
    patientMs,
  )

it('orders, gift cards and their limit, a photo, and a webhook that is tried again', async () => {
  await insist('Supplier', 'Buy while the supplier fails', /^(Confirmed|Accepted)/)
  // Chromium encodes the photo and decodes the result, so it checks the shop's PNG both ways.
  const photo = await page.evaluate(async () => {
    const canvas = new OffscreenCanvas(400, 200)
    const pen = canvas.getContext('2d') as OffscreenCanvasRenderingContext2D
    pen.fillStyle = 'rgb(200 100 50)'
    pen.fillRect(200, 0, 200, 200)
    return [...new Uint8Array(await (await canvas.convertToBlob()).arrayBuffer())]
  })
  page.on('filechooser', (chooser) =>
    chooser.setFiles({ name: 'soap.png', mimeType: 'image/png', buffer: Buffer.from(photo) }),
  )
  await insist('Product photos', 'Upload your own', /^$/)
  await insist('Checkout', 'Buy', /^Confirmed/)
  await insist('Gift cards', 'Redeem $25', /the card is unknown or has too little/)
  await insist('Gift cards', 'Load $25', /^Confirmed/)
  await insist('Gift cards', 'Guess 20 codes', /stopped [1-9]/)
  const newest = async () =>
    (await panel('Supplier').getByRole('cell').allTextContents()).slice(2, 4)
  await expect
    .poll(newest, { timeout: patientMs })
    .toEqual([expect.stringMatching(/^[2-9]$/), 'delivered (204)'])
  const small = await panel('Product photos')
    .getByRole('img')
    .evaluate(async (image: HTMLImageElement) => {
      await image.decode()
      const pen = new OffscreenCanvas(160, 80).getContext('2d') as OffscreenCanvasRenderingContext2D
      pen.drawImage(image, 0, 0)
      return [image.naturalWidth, image.naturalHeight, ...pen.getImageData(79, 40, 2, 1).data]
    })
  expect(small).toEqual([160, 80, 0, 0, 0, 0, 200, 100, 50, 255])
  expect((await shop.post('/api/admin/photos/sku-001', 'no image')).status).toBe(400)
  const halved = { method: 'POST', body: Uint8Array.from(photo.slice(0, photo.length / 2)) }
  expect((await fetch(new URL('/api/admin/photos/sku-001', shop.url), halved)).status).toBe(400)
})

it('a refund is approved, another is declined, and the orders are exported', async () => {
  for (const [decision, response] of [
    ['Approve the first', /^Paid \$\d/],
    ['Decline the first', /declined by an operator/],
  ] as const) {
    await insist('Refunds', 'Buy and ask for a refund', /^Requested/)
    await shows('Refunds', /^\$\d/)
    await insist('Export', 'Export the orders', /^Orders exported: [1-9]/)
    await panel('Export').getByRole('link', { name: 'Download' }).waitFor()
    await keepPicture(page, 'shop-refunds')
    await insist('Refunds', decision, response)
  }
})

it('a broken release is taken back, and its customers appear in reports that add up', async () => {
  await press('Deploy a broken one')
  await shows('Releases', '1.1-broken was rolled back')
  await press('Stop the customers')
  await insist('Sales report', 'Make the report', /^$/)
  await insist('Customer segments', 'Find segments', /^$/)
  for (const name of ['Sales report', 'Customer segments', 'Revenue per minute'])
    await shows(name, /^\$\d/)
  await expect
    .poll(async () => (await checks())?.filter(({ ok, pending }) => !ok || pending), {
      timeout: patientMs,
      interval: 300,
    })
    .toEqual([])
})

it('G-14: forged books turn each invariant of the back office red', async () => {
  function forge(name: string, sql: string): void {
    const file = new DatabaseSync(`${shop.dataFolder}/${name}.db`, { timeout: 60_000 })
    file.exec(sql)
    file.close()
  }
  // So that it is still recent when a slow machine looks.
  const atMs = Date.now() + patientMs
  forge(
    'payment',
    `INSERT INTO payment VALUES ('lost', 'u1', 5, 'captured', 1); INSERT INTO card VALUES ('free', 5)`,
  )
  forge('account', `INSERT INTO refund VALUES ('forgotten', 'o-0', 'u1', 5, 'reserved', 1)`)
  forge(
    'office',
    `INSERT INTO parcel VALUES (1, 'never sold', 1);
    INSERT INTO revenue VALUES (1, 'counted twice', 5);
    INSERT INTO card_attempt VALUES ${Array(6).fill(`('eve', ${atMs}, ${atMs})`)};
    UPDATE report SET body = json_remove(body, '$.lines[0]')`,
  )
  writeFileSync(`${shop.dataFolder}/deployment.json`, '{"number":1,"present":"1.1-broken"}')
  await expect
    .poll(async () => (await checks())?.filter(({ ok }) => !ok).map(({ name }) => name), {
      timeout: patientMs,
    })
    .toEqual([
      'every-sale-is-booked',
      'gift-cards-balance',
      'refunds-match-orders',
      'supplier-has-every-order',
      'revenue-matches-sales',
      'limits-hold',
      'reports-add-up',
      'no-broken-release-wins',
    ])
})
