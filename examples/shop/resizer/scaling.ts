/**
 * The image resizer as a workload that scales with the age of its queue, from no process to four. The office is its agent;
 * on more machines, each would run `npx holdfast agent`.
 */
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import type { HoldfastNode } from 'holdfast'
import { agent, autoscaler, queueLoad, workload } from 'holdfast/compute'
import type { ResizerView } from '../office/contract.ts'
import { removingLeftovers } from '../shared/leftover-files.ts'
import type { ShopContext } from '../shared/shop-node.ts'
import { imageQueue, widths } from './photos.ts'

export function resizing(node: HoldfastNode, { instance, dataFolder }: ShopContext) {
  const images = imageQueue(node)
  const command = [process.execPath, fileURLToPath(new URL('../resizer/main.js', import.meta.url))]
  agent(node, instance, { allow: [command], ttlMs: 10_000 })
  const resizer = workload(node, 'image-resizer', {
    command,
    copies: 0,
    needs: { cpu: 0.25, memoryMb: 128 },
  })
  autoscaler(node, 'image-resizer', {
    workload: resizer,
    copiesMin: 0,
    copiesMax: 4,
    target: [queueLoad(images, { oldestMs: 1_000 })],
    everyMs: 1_000,
    stabilizationMs: 10_000,
  })
  removingLeftovers(node, `${dataFolder}/photos`, '.draft')
  return {
    async resize(sku: string): Promise<void> {
      await images.sendAll(widths.map((width) => ({ payload: { sku, width } })))
    },
    async view(): Promise<ResizerView> {
      const [{ waiting, inFlight }, { ready }] = await Promise.all([
        images.stats(),
        resizer.status(),
      ])
      return { waiting: waiting + inFlight, copies: ready }
    },
  }
}
