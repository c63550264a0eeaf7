/** The flash sale, as its pages show it. CI runs a file on MySQL if its name says so. */
import { spawnSync } from 'node:child_process'
import { describe, expect, it } from 'vitest'
import { engineSuiteWith } from '../../src/api/testing/engines.ts'
import { read, samples, withoutComments } from '../docs/samples.ts'
import { expectedLines, linesOf } from './expected-output.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['mysql', 'redis'], 'the flash sale', () => {
  it('sells each unit once, gives a buyer one order, and returns the stock of unpaid ones', () => {
    const env = { ...process.env, MYSQL_URL: undefined, REDIS_URL: undefined }
    const options = { encoding: 'utf8', env, timeout: 200_000 } as const
    const args = ['examples/flash-sale/main.mjs']
    const { status, stdout, stderr } = spawnSync(process.execPath, args, options)
    expect(linesOf(stdout), stderr).toEqual(expectedLines('flash-sale'))
    expect(status, stderr).toBe(0)
  }, 210_000)
})

it.each(['docs/flash-sale.md', 'docs/flash-sale.zh-CN.md'])(
  '%s shows the whole program',
  (page) => {
    const shown = samples()
      .filter(({ place, language }) => place.startsWith(`${page}:`) && language === 'js')
      .map(({ code }) => code)
    const declarationsOf = (code: string) =>
      withoutComments(code)
        .trim()
        .split(/\n\n(?=\S)/)
        .sort()
    expect(declarationsOf(shown.join('\n'))).toEqual(
      declarationsOf(read('examples/flash-sale/sale.mjs')),
    )
  },
)
