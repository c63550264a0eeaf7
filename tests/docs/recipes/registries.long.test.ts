/** The guide's recipes for Consul and Eureka, on the real servers. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import { join } from 'node:path'
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from 'vitest'
import { discovery } from '../../../src/api/services.ts'
import { type EngineServer, engineSuiteWith } from '../../../src/api/testing/engines.ts'
import { holdfast } from '../../../src/index.ts'
import { enginePath } from '../../../src/testing/engines/availability.ts'
import { freePort, freePorts } from '../../../src/testing/engines/ports.ts'
import { dataFolder } from '../../../src/testing/engines/workspace.ts'
import { compileJava, patiently, Recipe, startOnLoopback } from './recipe.ts'

/** In its development mode, a restart loses all registrations. */
async function consulServer() {
  const [port, server] = await freePorts(2)
  // Gossip also needs the UDP port, by which `freePorts` reserves its own.
  const placeholder = createServer().listen(0, '127.0.0.1')
  await once(placeholder, 'listening')
  const gossip = placeholder.address().port
  await once(placeholder.close(), 'close')
  const url = `http://127.0.0.1:${port}`
  const ports = `http = ${port}, server = ${server}, serf_lan = ${gossip}, serf_wan = -1, dns = -1, grpc = -1`
  const settings = [
    `ports { ${ports} }`,
    'disable_update_check = true',
    'connect { enabled = false }',
  ]
  return startOnLoopback({
    name: 'consul',
    url,
    port,
    folder: dataFolder('consul'),
    file: enginePath('consul'),
    args: [
      'agent',
      '-dev',
      '-bind=127.0.0.1',
      '-client=127.0.0.1',
      ...settings.map((setting) => `-hcl=${setting}`),
    ],
    isReady: async () => (await (await fetch(`${url}/v1/status/leader`)).json()) !== '',
  })
}

async function eurekaServer() {
  const port = await freePort()
  const url = `http://127.0.0.1:${port}/eureka`
  const folder = dataFolder('eureka')
  const java = await compileJava('eureka', folder, [join(import.meta.dirname, 'EurekaServer.java')])
  const settings = {
    'server.address': '127.0.0.1',
    'server.port': port,
    'spring.cloud.inetutils.ignored-interfaces': '.*',
    'eureka.instance.hostname': '127.0.0.1',
    'eureka.client.register-with-eureka': false,
    'eureka.client.fetch-registry': false,
    'eureka.client.service-url.defaultZone': `${url}/`,
    'eureka.server.my-url': `${url}/`,
    'eureka.server.use-read-only-response-cache': false,
  }
  return startOnLoopback({
    name: 'eureka',
    url,
    port,
    folder,
    file: 'java',
    args: [
      ...java,
      'registry.EurekaServer',
      ...Object.entries(settings).map(([name, value]) => `--${name}=${value}`),
    ],
    isReady: async () => (await fetch(`${url}/apps`)).ok,
  })
}

const registries = [
  {
    name: 'Consul',
    start: consulServer,
    takeOut: (port) => `/v1/agent/service/maintenance/prices-127.0.0.1-${port}?enable=true`,
  },
  {
    name: 'Eureka',
    start: eurekaServer,
    takeOut: (port) => `/apps/PRICES/127.0.0.1:prices:${port}/status?value=OUT_OF_SERVICE`,
  },
]

for (const { name, start, takeOut } of registries) {
  engineSuiteWith(describe, { controlled: true })(name.toLowerCase(), name, () => {
    const variable = `${name.toUpperCase()}_URL`
    let server: EngineServer
    let recipe: Recipe
    beforeAll(async () => {
      recipe = new Recipe('docs/guides/services/consul-and-eureka.md', name)
      server = await start()
    }, 300_000)
    afterAll(() => server?.stop())

    it('registers a server, finds it and calls it', () =>
      recipe.expectOutput('main.mjs', { [variable]: server.url }))

    it('follows the instances, keeps them in an outage, and registers again after it', async () => {
      vi.stubEnv(variable, server.url)
      const { instancesOf, register } = await import(recipe.path('registry.mjs'))
      const events = []
      const node = holdfast({ namespace: 'shop', observe: [{ event: (one) => events.push(one) }] })
      onTestFinished(() => node.stop())
      const [first, second] = await freePorts(2)
      const deregisterFirst = await register('prices', '127.0.0.1', first, { zone: 'a' })
      const prices = discovery(node, 'prices', { from: instancesOf('prices') })
      const listed = () => prices.current().map(({ address }) => Number(address.split(':')[1]))
      await node.start()
      expect(prices.current()).toMatchObject([{ metadata: { zone: 'a' }, weight: 1 }])

      await server.kill()
      await expect.poll(() => events, patiently).toContain('endpointListingFailed')
      expect(listed()).toEqual([first])
      await server.restart()
      const deregisterSecond = await register('prices', '127.0.0.1', second)
      await expect.poll(() => new Set(listed()), patiently).toEqual(new Set([first, second]))

      await deregisterFirst()
      await expect.poll(listed, patiently).toEqual([second])
      await fetch(server.url + takeOut(second), { method: 'PUT' })
      await expect.poll(listed, patiently).toEqual([])
      await deregisterSecond()
      expect(events).not.toContain('endpointInvalid')
    }, 600_000)
  })
}
