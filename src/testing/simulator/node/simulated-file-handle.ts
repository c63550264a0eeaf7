/**
 * Node's `FileHandle` for patched programs, on the simulated disk and with Node's error codes.
 */
import type { DiskFile } from '../../../core/runtime/disk.ts'

export type Encoding =
  BufferEncoding | { readonly encoding?: BufferEncoding | null } | null | undefined
export type Data = string | Uint8Array

/** Implements only the commonly used methods. */
export class FileHandle {
  readonly #file: DiskFile
  readonly #path: string
  readonly #appends: boolean
  #position = 0

  constructor(file: DiskFile, path: string, appends: boolean) {
    this.#file = file
    this.#path = path
    this.#appends = appends
  }

  async read(
    buffer: Uint8Array,
    offset: number = 0,
    length: number = buffer.length - offset,
    at?: number | null,
  ): Promise<{ readonly bytesRead: number; readonly buffer: Uint8Array }> {
    const bytes = await this.#file.readAt(at ?? this.#position, length).catch(rethrowFs(this.#path))
    buffer.set(bytes, offset)
    if (typeof at !== 'number') this.#position += bytes.length
    return { bytesRead: bytes.length, buffer }
  }

  /** `write(bytes, offset, length, position)` or `write(text, position, encoding)`. */
  async write(
    data: Data,
    first?: number | null,
    second?: number | string,
    third?: number | null,
  ): Promise<{ readonly bytesWritten: number; readonly buffer: Data }> {
    const isText = typeof data === 'string'
    const source = isText ? Buffer.from(data, second as BufferEncoding) : data
    const offset = isText ? 0 : (first ?? 0)
    const length = isText || typeof second !== 'number' ? source.length - offset : second
    const at = isText ? first : third
    const bytes = source.subarray(offset, offset + length)
    const end = this.#appends ? await this.#file.sizeBytes() : (at ?? this.#position)
    await this.#file.writeAt(end, bytes).catch(rethrowFs(this.#path))
    if (typeof at !== 'number') this.#position = end + bytes.length
    return { bytesWritten: bytes.length, buffer: data }
  }

  async readFile(encoding?: Encoding): Promise<string | Buffer> {
    const sizeBytes = await this.#file.sizeBytes()
    const bytes = await this.#file.readAt(this.#position, sizeBytes).catch(rethrowFs(this.#path))
    return applyEncoding(bytes, encoding)
  }

  async appendFile(data: Data, encoding?: Encoding): Promise<void> {
    const name = typeof encoding === 'string' ? encoding : (encoding?.encoding ?? 'utf8')
    await this.write(typeof data === 'string' ? Buffer.from(data, name) : data)
  }

  writeFile(data: Data, encoding?: Encoding): Promise<void> {
    return this.appendFile(data, encoding)
  }
  sync(): Promise<void> {
    return this.#file.sync().catch(rethrowFs(this.#path))
  }
  datasync(): Promise<void> {
    return this.sync()
  }
  truncate(sizeBytes = 0): Promise<void> {
    return this.#file.truncate(sizeBytes).catch(rethrowFs(this.#path))
  }
  async stat(): Promise<FileStats> {
    return createStats(await this.#file.sizeBytes(), false)
  }
  close(): Promise<void> {
    return this.#file.close()
  }
  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

export interface FileStats {
  readonly size: number
  isFile(): boolean
  isDirectory(): boolean
  isSymbolicLink(): boolean
}

export function createStats(size: number, folder: boolean): FileStats {
  return {
    size,
    isFile: () => !folder,
    isDirectory: () => folder,
    isSymbolicLink: () => false,
  }
}

export function applyEncoding(bytes: Uint8Array, encoding: Encoding): string | Buffer {
  const name = typeof encoding === 'object' ? encoding?.encoding : encoding
  const buffer = Buffer.from(bytes)
  return name === undefined || name === null ? buffer : buffer.toString(name)
}

/** Returns a rejection handler that converts a disk error to Node's equivalent. */
export function rethrowFs(path: string): (cause: unknown) => never {
  return (cause) => {
    const { message } = cause as Error
    if (/no such/.test(message)) throw fsError('ENOENT', 'no such file or directory', path)
    if (/no space/.test(message)) throw fsError('ENOSPC', 'no space left on device', path)
    throw fsError(/closed/.test(message) ? 'EBADF' : 'EIO', message, path)
  }
}

export function fsError(code: string, message: string, path: string): Error {
  return Object.assign(new Error(`${code}: ${message}, '${path}'`), { code, path })
}
