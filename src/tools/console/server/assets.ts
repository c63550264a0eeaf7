/**
 * Serves the console's static files. The Content-Security-Policy allows only same-origin resources and requests, and forbids
 * framing.
 */

import { readFile } from 'node:fs/promises'
import { packageFile } from '../../../core/runtime/nodejs/package-files/location.ts'

const contentTypes: Readonly<Record<string, string>> = {
  html: 'text/html; charset=utf-8',
  js: 'text/javascript; charset=utf-8',
  css: 'text/css; charset=utf-8',
  svg: 'image/svg+xml',
}

const policy = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
].join('; ')

export const securityHeaders: Readonly<Record<string, string>> = {
  'content-security-policy': policy,
  'x-frame-options': 'DENY',
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'no-referrer',
  'cross-origin-resource-policy': 'same-origin',
}

/** The file behind a path, or `undefined` if the path is not the console's. */
export function resolveAsset(path: string): string | undefined {
  if (path === '/') return 'index.html'
  return /^\/console\/([a-z]+\.(?:js|css|svg))$/.exec(path)?.[1]
}

async function readAsset(file: string): Promise<string | undefined> {
  const path = packageFile(`tools/console/page/${file}`)
  if (path !== undefined) return readFile(path, 'utf8').catch(() => undefined)
  return (await import('./embedded-page.ts')).embeddedPage[file]
}

/** @param base the URL prefix of the files that the page references. */
export async function serveAsset(file = '', base = '/console/'): Promise<Response> {
  const text = await readAsset(file)
  if (text === undefined) {
    return new Response('the console has no such file; was it built?\n', {
      status: 404,
      headers: securityHeaders,
    })
  }
  const type = contentTypes[file.slice(file.lastIndexOf('.') + 1)] ?? 'application/octet-stream'
  return new Response(file === 'index.html' ? text.replaceAll('"/console/', `"${base}`) : text, {
    headers: { ...securityHeaders, 'content-type': type, 'cache-control': 'no-cache' },
  })
}
