/** One copy of the image resizer. It has the environment of its agent, so it finds the same engines. */
import { readFile } from 'node:fs/promises'
import process from 'node:process'
import { serviceProcess } from 'holdfast/cli'
import { enginesOf } from '../shared/engines.ts'
import { shopNode } from '../shared/shop-node.ts'
import { changedAtMs, imageQueue, photoPath, storePhoto } from './photos.ts'
import { decode, encode } from './png.ts'
import { resize } from './resize.ts'

await serviceProcess(async (context) => {
  const { dataFolder } = context
  const node = shopNode({
    ...context,
    ...(await enginesOf(context)),
    instance: `resizer-${process.pid}`,
  })
  imageQueue(node).consume(
    async ({ sku, width }) => {
      const original = photoPath(dataFolder, sku)
      // Again if a new photo came meanwhile: this result may have overwritten that of the new one.
      for (let seenMs = 0; seenMs !== (await changedAtMs(original));) {
        seenMs = await changedAtMs(original)
        const small = resize(await decode(await readFile(original)), width)
        await storePhoto(photoPath(dataFolder, sku, width), encode(small))
      }
    },
    { concurrency: 1, ttlMs: 15_000 },
  )
  await node.start()
  return {}
})
