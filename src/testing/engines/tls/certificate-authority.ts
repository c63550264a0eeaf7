/**
 * A certificate authority for tests: real certificates, made by the program `openssl`.
 */
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { isIP } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Tls } from '../../../core/runtime/tls/credentials.ts'

export interface CertificateAuthority {
  /**
   * Issues a certificate for a client or server. Names are DNS names or IP addresses. `validUntil` may be in the past, and
   * defaults to tomorrow.
   */
  issue(names: readonly string[], options?: { readonly validUntil?: Date }): Required<Tls>
}

const newKey = '-config settings -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 -keyout key'
const settings = `[req]
distinguished_name = subject
[subject]
commonName = optional
[root]
basicConstraints = critical, CA:true
[signing]
database = index
new_certs_dir = .
rand_serial = yes
default_md = sha256
policy = subject
[leaf]
extendedKeyUsage = serverAuth, clientAuth
`

/** Creates a certificate authority for tests. Needs the program `openssl`. */
export function certificateAuthority(): CertificateAuthority {
  const root = openssl({ settings }, [
    `req -x509 ${newKey} -extensions root -days 2 -subj /CN=${randomUUID()} -out cert`,
  ])
  return {
    issue(names, { validUntil = new Date(Date.now() + 86_400_000) } = {}) {
      const altNames = names.map((name) => `${isIP(name) ? 'IP' : 'DNS'}:${name}`).join()
      const named = settings + (altNames && `subjectAltName = ${altNames}\n`)
      const dates = `-startdate 20000101000000Z -enddate ${validUntil.toISOString().replace(/[-:T]|\.\d+/g, '')}`
      const signer = '-config settings -name signing -cert rootCert -keyfile rootKey'
      const leaf = openssl({ settings: named, index: '', rootCert: root.cert, rootKey: root.key }, [
        `req -new ${newKey} -subj /CN=test -out request`,
        `ca -batch -notext ${signer} -extensions leaf ${dates} -in request -out cert`,
      ])
      return { ca: root.cert, ...leaf }
    },
  }
}

/** Runs the commands in a temporary folder that holds these files. */
function openssl(files: Readonly<Record<string, string>>, commands: readonly string[]) {
  const cwd = mkdtempSync(join(tmpdir(), 'holdfast-certificates-'))
  try {
    for (const [name, text] of Object.entries(files)) writeFileSync(join(cwd, name), text)
    for (const command of commands)
      execFileSync('openssl', command.split(' '), { cwd, stdio: 'pipe' })
    const read = (name: string): string => readFileSync(join(cwd, name), 'utf8')
    return { cert: read('cert'), key: read('key') }
  } finally {
    rmSync(cwd, { recursive: true })
  }
}
