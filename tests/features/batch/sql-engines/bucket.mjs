/** `functions.mjs` with its input in the bucket of a test server, whose URL is in the query of this module's URL. */
import { S3 } from '@aws-sdk/client-s3'
import { s3 } from '../../../../dist/api/drivers/s3.js'

export { map, reduce } from './functions.mjs'

export const from = {
  fileSource() {
    const server = Buffer.from(new URL(import.meta.url).searchParams.get('server'), 'hex')
    const { origin: endpoint, username, password } = new URL(`${server}`)
    const credentials = { accessKeyId: username, secretAccessKey: password }
    const client = new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true })
    return s3(client, { bucket: 'holdfast' }).fileSource()
  },
}
