/** A map-reduce on executors that have only Node: they see neither the client's program nor Holdfast. */
import { spawnSync } from 'node:child_process'
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { dirname } from 'node:path'
import { pathToFileURL } from 'node:url'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { expect, it } from 'vitest'
import { jsonLines, mapReduce, parquet, spark } from '../../../../src/api/compute.ts'
import { files } from '../../../../src/api/drivers/files.ts'
import { s3 } from '../../../../src/api/drivers/s3.ts'
import { engineAvailable, s3Server, sparkServer } from '../../../../src/api/testing/engines.ts'
import { root } from '../../../docs/samples.ts'
import { s3Client } from '../../../drivers/s3/client.ts'
import { listed } from '../../../scenarios/map-reduce/fixture.sim.ts'
import { startedNode, temporaryFolder } from '../map-reduce/fixture.ts'

/** A program with a helper, a data file, and a package that is installed as pnpm does it. */
function writeProgram(bucketUrl: string): string {
  const folder = `${temporaryFolder()}/商店 app`
  const store = 'node_modules/.pnpm/labels@1/node_modules'
  const texts = {
    'package.json': '{ "type": "module" }',
    'jobs/revenue.js': `
      import { readFileSync } from 'node:fs'
      import { s3 } from 'holdfast/drivers/s3'
      import label from 'labels'
      export { reduce } from '../lib/sum.cjs'
      const { bucketUrl, factor } = JSON.parse(readFileSync(new URL('settings.json', import.meta.url)))
      export const from = s3(bucketUrl)
      export const map = ({ sku, cents }) => [[label(sku), factor * cents]]`,
    'jobs/settings.json': JSON.stringify({ bucketUrl, factor: 2 }),
    'lib/sum.cjs':
      "const add = require('./add')\nexports.reduce = (_, all) => [...all].reduce(add)",
    'lib/package.json': '{}',
    'lib/add.js': 'module.exports = (sum, one) => sum + one',
    [`${store}/labels/package.json`]: '{ "dependencies": { "prefix": "1" } }',
    [`${store}/labels/index.js`]: "module.exports = (sku) => require('prefix') + sku",
    [`${store}/prefix/package.json`]: '{}',
    [`${store}/prefix/index.js`]: "module.exports = '商品 '",
  }
  for (const [path, text] of Object.entries(texts)) {
    mkdirSync(dirname(`${folder}/${path}`), { recursive: true })
    writeFileSync(`${folder}/${path}`, text)
  }
  symlinkSync(`${folder}/${store}/labels`, `${folder}/node_modules/labels`)
  symlinkSync(root, `${folder}/node_modules/holdfast`)
  return folder
}

/** Node in a mount namespace in which these folders are empty. */
function writeBlindNode(hidden: readonly string[]): string {
  const path = `${temporaryFolder()}/node`
  const mounts = hidden.map((folder) => `mount -t tmpfs none "${folder}" && `).join('')
  const script = `#!/bin/sh\nexec unshare -rm sh -c '${mounts}exec "$0" "$@"' "${process.execPath}" "$@"\n`
  writeFileSync(path, script, { mode: 0o755 })
  return path
}

export function artifactCases(): void {
  it('SQL-6: executors get the code from the client, and the input from a bucket', async ({
    skip,
  }) => {
    const { available, reason } = engineAvailable('s3')
    skip(!available, reason)
    skip(spawnSync('unshare', ['-rm', 'true']).status !== 0, 'it needs mount namespaces')
    await using bucket = await s3Server()
    await using server = await sparkServer({ executors: 1 })
    const { node, folder } = await startedNode()
    const client = s3Client(bucket.url)
    const columnData = [
      { name: 'sku', data: ['tea', 'mug'] },
      { name: 'cents', data: [5, 7] },
    ]
    const Body = new Uint8Array(parquetWriteBuffer({ columnData }))
    for (let part = 0; part < 96; part++)
      await client.putObject({ Bucket: 'holdfast', Key: `sales/day=${part % 3}/${part}`, Body })
    const program = writeProgram(new URL('/holdfast?region=us-east-1', bucket.url).href)
    const executorNode = writeBlindNode([program, folder, root])
    const options = {
      map: pathToFileURL(`${program}/jobs/revenue.js`),
      reduce: createRequire(import.meta.url)(`${program}/lib/sum.cjs`).reduce,
      engine: spark(server.url, { executorNode }),
      shuffle: files(folder),
    }

    const from = s3(client, { bucket: 'holdfast' })
    const results = await mapReduce(node, 'bucket', { ...options, from }).run(parquet('sales'))
    expect(await listed(results)).toEqual([
      ['商品 mug', 96 * 14],
      ['商品 tea', 96 * 10],
    ])

    writeFileSync(`${folder}/local.jsonl`, '{"sku":"tea","cents":1}')
    await expect(
      mapReduce(node, 'local', options).run(jsonLines(`${folder}/local.jsonl`)),
    ).rejects.toMatchObject({
      outcome: 'invalid',
      message: expect.stringMatching(/local.jsonl was found by the client, but the Spark executor/),
    })
  }, 1_500_000)
}
