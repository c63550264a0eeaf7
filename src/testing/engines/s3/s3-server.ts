/**
 * An object store that speaks S3 and obeys preconditions on writes: one MinIO server, with the empty bucket `holdfast`. Its
 * URL has the access key as user, the secret key as password and the bucket as path.
 */
import { mkdirSync } from 'node:fs'
import { join } from 'node:path'
import { enginePath } from '../availability.ts'
import { type EngineServer, externalServer, startServer } from '../engine-server.ts'
import { freePort } from '../ports.ts'
import { dataFolder } from '../workspace.ts'

/** Starts a MinIO server for tests, with the empty bucket `holdfast`. */
export async function s3Server(): Promise<EngineServer> {
  const external = externalServer('s3')
  if (external !== undefined) return external
  const port = await freePort()
  const folder = dataFolder('s3')
  mkdirSync(join(folder, 'data/holdfast'), { recursive: true })
  return startServer({
    name: 's3',
    url: `http://holdfast:only-for-tests@127.0.0.1:${port}/holdfast`,
    port,
    folder,
    file: enginePath('s3'),
    args: ['server', '--quiet', '--address', `127.0.0.1:${port}`, join(folder, 'data')],
    env: {
      MINIO_ROOT_USER: 'holdfast',
      MINIO_ROOT_PASSWORD: 'only-for-tests',
      MINIO_BROWSER: 'off',
      MINIO_UPDATE: 'off', // disables the online update check
    },
    async isReady() {
      const health = `http://127.0.0.1:${port}/minio/health/cluster`
      return (await fetch(health, { signal: AbortSignal.timeout(2_000) })).ok
    },
  })
}
