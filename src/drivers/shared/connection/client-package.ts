/**
 * The error for a client package that a URL needs. Each driver has its own `import()` directly inside a `try`, because
 * only there do bundlers treat a package as optional.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'

/** @param driver the name for the message, such as `postgres()`. */
export function missingPackageError(
  driver: string,
  name: string,
  cause: unknown,
): ConfigurationError {
  const [reason] = errorMessage(cause).split('\n')
  // esbuild's ES module output cannot load Node's own modules from a bundled CommonJS package.
  if (reason?.startsWith('Dynamic require of')) {
    return new ConfigurationError(
      `${driver} cannot load the CommonJS package "${name}" from an ES module bundle: build with --format=cjs or --external:${name}, or define require with createRequire in a banner (${reason})`,
      { cause },
    )
  }
  return new ConfigurationError(
    `${driver} needs the package "${name}" to connect to a URL: run "npm install ${name}", or pass your own client (${reason})`,
    { cause },
  )
}

/** A CommonJS package has its exports under `default`, unless a bundler has unwrapped them. */
export function unwrapExports<Exports>(loaded: unknown, name: keyof Exports & string): Exports {
  const namespace = loaded as Record<string, unknown>
  return (name in namespace ? namespace : namespace.default) as Exports
}
