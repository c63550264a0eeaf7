/**
 * The shop's metrics, with `HOLDFAST_SHOP_OBSERVE=metrics`. Each process serves them on a free port of this machine, and names
 * that port in `metrics/<instance>.json` of the data folder, where Prometheus finds it (`file_sd_configs`).
 */
import { once } from 'node:events'
import { mkdir, rename, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import type { ServiceContext } from 'holdfast/cli'
import { prometheus, tellAll } from 'holdfast/observability'
import { Registry } from 'prom-client'

export async function withMetrics(context: ServiceContext): Promise<ServiceContext> {
  const { instance, dataFolder, onStop } = context
  const registry = new Registry()
  const observer = tellAll([context.observer, prometheus(registry)])
  const server = createServer(async (_request, response) => {
    const text = await registry.metrics()
    response.writeHead(200, { 'content-type': registry.contentType }).end(text)
  })
  await once(server.listen(0, '127.0.0.1').unref(), 'listening')
  const targets = [`127.0.0.1:${(server.address() as AddressInfo).port}`]
  const file = `${dataFolder}/metrics/${instance}.json`
  await mkdir(`${dataFolder}/metrics`, { recursive: true })
  await writeFile(`${file}.new`, JSON.stringify([{ targets, labels: { instance } }]))
  await rename(`${file}.new`, file)
  onStop(() => rm(file, { force: true }))
  return { ...context, observer }
}
