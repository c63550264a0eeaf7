/**
 * A real Chromium on the console's page. Everything the page complains about is kept: a console that
 * throws is broken, however good it looks.
 */
import { existsSync, writeFileSync } from 'node:fs'
import { type Browser, chromium, type Page } from 'playwright-core'

export async function openBrowser(
  executablePath: string = process.env.HOLDFAST_CHROMIUM ?? '/usr/bin/chromium',
): Promise<Browser> {
  if (!existsSync(executablePath)) {
    throw new Error(
      `there is no Chromium at ${executablePath}: run "apt-get install -y chromium", or name one with HOLDFAST_CHROMIUM`,
    )
  }
  return chromium.launch({
    executablePath,
    args: [
      '--no-sandbox',
      '--disable-gpu',
      '--disable-quic',
      '--no-first-run',
      '--disable-background-networking',
      '--disable-component-update',
      '--disable-sync',
    ],
  })
}

export interface OpenPage {
  readonly page: Page
  /** What the page complained about. */
  readonly complaints: readonly string[]
  /** How often it was loaded. */
  loads(): number
}

export async function openPage(
  browser: Browser,
  url: string,
  appearance: {
    readonly colorScheme?: 'light' | 'dark'
    readonly width?: number
    height?: number
  } = {},
): Promise<OpenPage> {
  const { colorScheme = 'light', width = 1_280, height = 900 } = appearance
  const page = await browser.newPage({ colorScheme, viewport: { width, height } })
  const complaints: string[] = []
  let loads = 0
  page.on('console', (message) => {
    if (['error', 'warning'].includes(message.type())) complaints.push(message.text())
  })
  page.on('pageerror', (error) => complaints.push(error.message))
  page.on('requestfailed', (request) => {
    // A reload aborts the polls that are in flight.
    const isPoll = request.method() === 'GET' && /[/=](work\/|histories)/.test(request.url())
    if (isPoll && request.failure()?.errorText === 'net::ERR_ABORTED') return
    complaints.push(`${request.url()} failed`)
  })
  page.on('load', () => {
    loads += 1
  })
  await page.goto(url)
  return { page, complaints, loads: () => loads }
}

/**
 * Looks at the page on a telephone, light and dark, and puts it back as it was.
 * @returns what is wider than the screen, actions that are hidden, and texts whose contrast is below the 4.5 of WCAG AA.
 */
export async function flawsOnPhone(page: Page): Promise<string[]> {
  const before = page.viewportSize()
  await page.setViewportSize({ width: 390, height: 800 })
  // Charts take their new width in the next frame.
  await page.evaluate(() => new Promise((done) => requestAnimationFrame(() => setTimeout(done))))
  const flaws = await layoutFlaws(page)
  for (const colorScheme of ['dark', 'light'] as const) {
    await page.emulateMedia({ colorScheme })
    flaws.push(...(await page.evaluate(faintTexts)).map((text) => `${colorScheme}: ${text}`))
  }
  if (before !== null) await page.setViewportSize(before)
  return flaws
}

/** @returns what is wider than the screen, and the actions that a narrow screen hides. */
export async function layoutFlaws(page: Page): Promise<string[]> {
  const tooWide = await page
    .locator('html, section')
    .evaluateAll((all) =>
      all
        .filter((one) => one.scrollWidth > one.clientWidth)
        .map((one) => `too wide: ${one.textContent?.slice(0, 60)}`),
    )
  // The label of an action ends with an ellipsis, which announces its dialog.
  const hiddenActions = await page.locator('main .w button', { hasText: /…$/ }).allTextContents()
  return [...tooWide, ...hiddenActions.map((label) => `hidden: ${label}`)]
}

/** Runs in the page. */
function faintTexts(): string[] {
  function luminance(color: string): number {
    const [red = 0, green = 0, blue = 0] = (color.match(/[\d.]+/g) ?? [])
      .map((part) => Number(part) / 255)
      .map((part) => (part <= 0.04045 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4))
    return 0.2126 * red + 0.7152 * green + 0.0722 * blue + 0.05
  }
  function groundOf(element: Element): string {
    const color = getComputedStyle(element).backgroundColor
    const { parentElement } = element
    return color.startsWith('rgb(') || parentElement === null ? color : groundOf(parentElement)
  }
  return [...document.querySelectorAll('body *')].flatMap((element) => {
    const own = [...element.childNodes].filter(({ nodeType }) => nodeType === Node.TEXT_NODE)
    const text = own.map(({ textContent }) => textContent).join('')
    if (text.trim() === '' || !element.checkVisibility()) return []
    const { color, fill } = getComputedStyle(element)
    const ratio =
      luminance(element instanceof SVGElement ? fill : color) / luminance(groundOf(element))
    return Math.max(ratio, 1 / ratio) < 4.5 ? [text] : []
  })
}

/** With `HOLDFAST_PICTURES=folder`, keeps a picture of the page there. */
export async function keepPicture(page: Page, name: string): Promise<void> {
  const folder = process.env.HOLDFAST_PICTURES
  if (folder === undefined) return
  await page.mouse.move(0, 0)
  await page.waitForTimeout(1_500)
  // Stack traces name the folder of this checkout.
  await page.evaluate((checkout) => {
    const texts = document.createTreeWalker(document.body, NodeFilter.SHOW_TEXT)
    for (let text = texts.nextNode(); text !== null; text = texts.nextNode())
      if (text.nodeValue?.includes(checkout))
        text.nodeValue = text.nodeValue.replaceAll(checkout, '/app')
  }, process.cwd())
  const session = await page.context().newCDPSession(page)
  const { data } = await session.send('Page.captureScreenshot', { format: 'webp', quality: 60 })
  writeFileSync(`${folder}/${name}.webp`, data, 'base64')
}
