/**
 * A small client of one Kubernetes API server. It reads no kubeconfig and no environment, so it cannot reach another cluster.
 */
import { request as httpsRequest } from 'node:https'
import { text } from 'node:stream/consumers'

export type KubernetesObject = Readonly<Record<string, unknown>>

export interface KubernetesApplyOptions {
  /**
   * The Kubernetes namespace of the objects.
   * @defaultValue `'default'`
   */
  readonly namespace?: string
  /** Validates and admits the objects, but stores nothing. */
  readonly dryRun?: boolean
}

export interface KubernetesApi {
  /** Sends JSON; a `PATCH` is a merge patch. @throws the server's message, if it refuses or warns. */
  request(method: string, path: string, body?: unknown): Promise<KubernetesObject>
  /**
   * Creates each document of the YAML, which the server itself parses, with strict field validation.
   * @returns the objects as the server stores them. @throws the server's message, if it refuses or warns.
   */
  apply(yaml: string, options?: KubernetesApplyOptions): Promise<readonly KubernetesObject[]>
}

interface Resource {
  readonly name: string
  readonly kind: string
  readonly namespaced: boolean
}

export function kubernetesApi(url: string, ca: string, token: string): KubernetesApi {
  const discovered = new Map<string, Resource>()

  function send(method: string, path: string, type: string, body = ''): Promise<KubernetesObject> {
    const headers = { authorization: `Bearer ${token}`, 'content-type': type }
    const options = { method, headers, ca, signal: AbortSignal.timeout(60_000) }
    return new Promise((resolve, reject) => {
      const outgoing = httpsRequest(url + path, options, (response) => {
        const { statusCode = 0, headers } = response
        text(response)
          .then((payload) => {
            if (statusCode >= 300) throw new Error(`${method} ${path}: ${statusCode} ${payload}`)
            if (headers.warning) throw new Error(`${method} ${path} warns: ${headers.warning}`)
            return headers['content-type']?.includes('json') ? JSON.parse(payload) : {}
          })
          .then(resolve, reject)
      })
      outgoing.on('error', reject).end(body)
    })
  }

  function request(method: string, path: string, body?: unknown): Promise<KubernetesObject> {
    const type = method === 'PATCH' ? 'application/merge-patch+json' : 'application/json'
    return send(method, path, type, JSON.stringify(body))
  }

  async function collectionPath(document: string, namespace: string): Promise<string> {
    const [version, kind] = ['apiVersion', 'kind'].map(
      (field) => new RegExp(`^${field}: *["']?([\\w./-]+)`, 'm').exec(document)?.[1],
    )
    if (!version || !kind) throw new Error(`no line for apiVersion or kind in:\n${document}`)
    const root = version === 'v1' ? '/api/v1' : `/apis/${version}`
    let resource = discovered.get(`${version}/${kind}`)
    if (resource === undefined) {
      const resources = (await request('GET', root)).resources as readonly Resource[]
      resource = resources.find((entry) => entry.kind === kind && !entry.name.includes('/'))
      if (resource === undefined) throw new Error(`${version} has no kind ${kind}`)
      discovered.set(`${version}/${kind}`, resource)
    }
    return `${root}${resource.namespaced ? `/namespaces/${namespace}` : ''}/${resource.name}`
  }

  return {
    request,
    async apply(yaml, { namespace = 'default', dryRun = false } = {}) {
      const query = `?fieldValidation=Strict${dryRun ? '&dryRun=All' : ''}`
      const created: KubernetesObject[] = []
      for (const document of yaml.split(/(?<=^|\n)---\n/)) {
        if (/^\s*$/.test(document.replace(/^#.*$/gm, ''))) continue
        const path = await collectionPath(document, namespace)
        created.push(await send('POST', path + query, 'application/yaml', document))
      }
      return created
    },
  }
}
