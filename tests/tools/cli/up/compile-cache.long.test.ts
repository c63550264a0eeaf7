/**
 * The compile cache of the services of `holdfast up`.
 */
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { pathToFileURL } from 'node:url'
import { afterEach, expect, it } from 'vitest'
import { projectFolder, shops, until } from '../../../examples/shop/running-shop.ts'

const house = shops()
afterEach(() => house.close())

const service = `
  import { readdirSync } from 'node:fs'
  import { getCompileCacheDir } from 'node:module'
  import { serviceProcess } from '${pathToFileURL(join(projectFolder, 'dist/esm/cli.js'))}'
  await serviceProcess(async () => ({}))
  const folder = getCompileCacheDir()
  console.log('the cache is', folder === undefined ? 'off' : readdirSync(folder).length > 0 ? 'written' : 'empty')`

it.each([
  { environment: {}, state: 'written' },
  { environment: { NODE_DISABLE_COMPILE_CACHE: '1' }, state: 'off' },
])(
  'with $environment, the compile cache of a ready service is $state',
  async ({ environment, state }) => {
    const folder = house.freshFolder()
    const plan = join(folder, 'plan.mjs')
    const services = [{ name: 'web', entry: 'web.mjs', instances: 1 }]
    writeFileSync(
      plan,
      `export const plan = ${JSON.stringify({ name: 'cached', front: 'web', services })}`,
    )
    writeFileSync(join(folder, 'web.mjs'), service)
    const { output } = house.startUp({
      plan,
      command: [process.execPath, join(projectFolder, 'dist/tools/cli/main.js'), 'up', plan],
      environment: { ...environment, TMPDIR: folder },
    })
    const found = await until('the service', () => /the cache is (\w+)/.exec(output())?.[1])
    expect(found).toBe(state)
  },
)
