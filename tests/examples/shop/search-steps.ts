/** A customer uses the search on the shop's page, in the browser of another test. */
import type { Page } from 'playwright-core'
import { expect } from 'vitest'
import { keepPicture } from '../../tools/console/browser.ts'

export async function searchProducts(page: Page): Promise<void> {
  const panel = page.getByRole('region', { name: 'Search' })
  const box = panel.getByRole('searchbox')
  const settled = () => panel.locator('[aria-busy="false"]').waitFor()
  const column = (at: number) => panel.locator(`td:nth-child(${at})`).allTextContents()
  const shows = (text: string) => panel.getByText(text, { exact: true }).waitFor()
  const asked: (string | null)[] = []
  page.on('request', (request) => {
    const { pathname, searchParams } = new URL(request.url())
    if (pathname === '/api/search') asked.push(searchParams.get('q'))
  })

  await shows('100 products')
  await panel.getByRole('button', { name: 'Next page' }).click()
  await shows('Cedar soap')

  // The response to "j" arrives after that to "cand". A new text also returns to the first page.
  const isLate = (url: URL) => url.searchParams.get('q') === 'j'
  let release = () => {}
  const released = new Promise<void>((resolve) => {
    release = resolve
  })
  await page.route(isLate, (route) => released.then(() => route.continue()))
  await Promise.all([page.waitForRequest(/q=j$/), box.fill('j')])
  await box.fill('cand')
  await shows('10 products')
  const late = page.waitForResponse(/q=j$/)
  release()
  await (await late).finished()
  await page.unroute(isLate)

  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))))
  expect(await column(1)).toEqual(Array(10).fill(expect.stringMatching(/ candle$/)))
  expect(await panel.getByRole('note').count()).toBe(0)

  await box.fill('')
  await panel.getByLabel('Rose 玫瑰 (10)').check()
  await settled()
  await panel.getByLabel('Mint 薄荷 (10)').check()
  await panel.getByLabel('home 家居 (10)').check()
  await panel.getByLabel('Sort by').selectOption('Highest price')
  await settled()
  await shows('10 products')
  expect((await column(3)).join(' ')).toBe(
    '$1.90 $1.90 $1.80 $1.80 $1.70 $1.70 $1.60 $1.60 $1.00 $1.00',
  )
  for (const name of ['Rose', 'Mint', 'home']) await panel.getByRole('checkbox', { name }).uncheck()
  await shows('100 products')

  await box.fill('jasmine candle')
  await shows('1 product')
  await page.reload()
  await shows('1 product')
  await panel.getByRole('button', { name: 'Buy Jasmine candle' }).click()
  await panel.getByRole('link', { name: /^See order o-\w{24}$/ }).waitFor()
  await panel.getByLabel('Sort by').selectOption('Best match')
  await box.fill('bath')
  await shows('50 products')
  await box.fill('')
  await shows('100 products')

  asked.length = 0
  await box.focus()
  const inputMethod = await page.context().newCDPSession(page)
  for (const text of ['mo', "mo'li", "mo'li'la'zhu"]) {
    const caret = { selectionStart: text.length, selectionEnd: text.length }
    await inputMethod.send('Input.imeSetComposition', { text, ...caret })
    await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))))
  }
  expect(await box.inputValue()).toBe("mo'li'la'zhu")
  await inputMethod.send('Input.insertText', { text: '茉莉蜡烛' })
  await panel.getByRole('note').waitFor()
  expect(asked).toEqual(['茉莉蜡烛'])
  expect((await column(2))[0]).toBe('茉莉蜡烛')
  await panel.scrollIntoViewIfNeeded()
  await keepPicture(page, 'demo-search')
}
