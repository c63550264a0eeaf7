/** What the tests of the Lab do in a real browser. With reduced motion the page jumps, so nothing waits for frames. */
import type { Browser, Page } from 'playwright-core'
import { type OpenPage, openPage } from '../console/browser.ts'

export const labFile = new URL('../../../dist/tools/lab/index.html', import.meta.url)

export async function openOffline(
  browser: Browser,
  address: string,
  width = 1_280,
): Promise<OpenPage> {
  const opened = await openPage(browser, 'about:blank', { width })
  opened.page.setDefaultTimeout(120_000)
  await opened.page.emulateMedia({ reducedMotion: 'reduce' })
  await opened.page.context().setOffline(true)
  await opened.page.goto(`${labFile}${address}`)
  await opened.page.waitForSelector('h1')
  return opened
}

/** Presses the button of the tour, and waits until the panel has changed. */
export async function pressTour(page: Page): Promise<void> {
  await page.evaluate(`(async () => {
    const state = () => document.querySelector('.goals').innerHTML
    const before = state()
    document.querySelector('.tour .go').click()
    while (state() === before) await new Promise((resolve) => setTimeout(resolve))
  })()`)
}

export const shows = (page: Page, selector: string, hasText: string | RegExp): Promise<void> =>
  page.locator(selector, { hasText }).first().waitFor()
