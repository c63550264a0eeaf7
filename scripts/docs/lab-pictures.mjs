/**
 * Takes the pictures of `docs/guides/tools/lab.md` from the built page: `node scripts/docs/lab-pictures.mjs`. It needs Chromium.
 */
import { writeFileSync } from 'node:fs'
import { chromium } from 'playwright-core'

/** `presses`: of the tour's button. `backMs`: then back so far, to a moment with messages on their way. */
const pictures = [
  { name: 'raft-light', address: '#raft', presses: 12, backMs: 30 },
  { name: 'cap', address: '#cap', presses: 12, height: 570 },
]

const browser = await chromium.launch({
  executablePath: process.env.HOLDFAST_CHROMIUM ?? '/usr/bin/chromium',
})
for (const { name, address, presses = 0, backMs, width = 1_360, height = 926 } of pictures) {
  const page = await browser.newPage({
    reducedMotion: 'reduce',
    viewport: { width, height: 960 },
  })
  await page.goto(new URL(`../../dist/tools/lab/index.html${address}`, import.meta.url).href)
  await page.waitForSelector('main:not(:has(.preview:empty))')
  for (let press = 0; press < presses; press++)
    await page.dispatchEvent('.tour[aria-busy=false] .go', 'click')
  if (backMs) {
    const slider = page.getByRole('slider')
    await slider.fill(String((await slider.inputValue()) - backMs))
    await slider.blur()
  }
  const session = await page.context().newCDPSession(page)
  const { data } = await session.send('Page.captureScreenshot', {
    format: 'webp',
    quality: 50,
    clip: { x: 0, y: 0, width, height, scale: 1 },
  })
  writeFileSync(`docs/images/lab/${name}.webp`, data, 'base64')
  await page.close()
}
await browser.close()
