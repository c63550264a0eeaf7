/** The guide's recipes for Dubbo, with a real provider and a real consumer. */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it, onTestFinished } from 'vitest'
import { engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { freePorts } from '../../../src/testing/engines/ports.ts'
import { compileJava, Recipe, run, startOnLoopback } from './recipe.ts'

const page = 'docs/guides/services/dubbo.md'
const settings = ['-Ddubbo.application.name=shop', '-Ddubbo.application.qos-enable=false']

/** Compiles a `.proto` file and a Java file of the recipe, with sources of this folder. */
async function compile(recipe: Recipe, proto: string, printed: string, own: readonly string[]) {
  await run('protoc', ['--java_out=.', proto], { cwd: recipe.folder })
  const generated = proto === 'shipping.proto' ? 'shop' : 'inventory/v1'
  const java = await compileJava('dubbo', recipe.folder, [
    recipe.path(printed),
    ...readdirSync(recipe.path(generated)).map((file) => recipe.path(`${generated}/${file}`)),
    ...own.map((file) => join(import.meta.dirname, file)),
  ])
  return [...java, ...settings]
}

engineSuiteWith(describe)('dubbo', 'Dubbo', () => {
  it('is called by its Java interface and by Protobuf, beside a provider that is down', async () => {
    const recipe = new Recipe(page)
    const sources = ['Shipping.java', 'DubboProvider.java']
    const java = await compile(recipe, 'shipping.proto', 'Prices.java', sources)
    const [port, closed] = await freePorts(2)
    const url = `http://127.0.0.1:${port}`
    const post = { method: 'POST', headers: { 'content-type': 'application/json' } }
    const provider = await startOnLoopback({
      name: 'dubbo',
      url,
      port,
      folder: recipe.folder,
      file: 'java',
      args: [...java, 'shop.DubboProvider', String(port)],
      async isReady() {
        const quote = await fetch(`${url}/shop.Prices/quote`, { ...post, body: '["soap",1]' })
        const estimate = await fetch(`${url}/shop.Shipping/Estimate`, { ...post, body: '{}' })
        return quote.ok && estimate.status !== 404
      },
    })
    onTestFinished(() => provider.stop())
    const env = { DUBBO_PROVIDERS: `127.0.0.1:${closed},127.0.0.1:${port}` }
    await recipe.expectOutput('call-interface.mjs', env)
    await recipe.expectOutput('call-protobuf.mjs', env)
  }, 600_000)

  it('calls a gateway, and gets its refusal', async () => {
    const recipe = new Recipe(page)
    const gateway = spawn(process.execPath, ['inventory.mjs'], {
      cwd: recipe.folder,
      env: { LISTEN: '127.0.0.1:0' },
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    onTestFinished(() => void gateway.kill('SIGKILL'))
    const address = String(await once(gateway.stdout, 'data')).trim()
    const proto = 'inventory.v1.proto'
    writeFileSync(recipe.path(proto), await (await fetch(`http://${address}/${proto}`)).text())
    const java = await compile(recipe, proto, 'Inventory.java', ['DubboConsumer.java'])
    // Dubbo replaces 127.0.0.1 with the address of a network interface, but leaves a name alone.
    const target = address.replace('127.0.0.1', 'gateway.localhost')
    const { stdout } = await run('java', [...java, 'DubboConsumer', target], { timeout: 240_000 })
    expect(stdout).toMatch(/^left: 7$/m)
    expect(stdout).toMatch(/^failed: .*FAILED_PRECONDITION.*only 10 of soap/m)
  }, 600_000)
})
