/**
 * Lazy loading of the libraries whose base classes an adapter must extend.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requirePackage } from './require-package.cjs'

interface Packages {
  readonly 'express-session': { readonly Store: typeof import('express-session').Store }
  readonly 'socket.io-adapter': typeof import('socket.io-adapter')
}

export function loadPackage<Name extends keyof Packages>(name: Name): Packages[Name] {
  const { loaded, cause } = requirePackage(name)
  if (loaded !== undefined) return loaded as Packages[Name]
  throw new ConfigurationError(`holdfast/stores cannot load "${name}"; npm install ${name}`, {
    cause,
  })
}
