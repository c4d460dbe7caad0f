/** What the web UI and the editor, which is a bundle of its own, know of each other. */

export interface Server {
  /** The functions and aggregations that the engine has. */
  functions: string[];
  /** Returns the data of an API's answer. */
  read<T>(path: string, parameters: Record<string, string>): Promise<T>;
  /** Returns why the server rejects a query, if it does. */
  check(query: string): Promise<string | undefined>;
}

export interface EditorOptions {
  parent: HTMLElement;
  text: string;
  /** Attributes of the text box, such as its label. */
  attributes: Record<string, string>;
  nonce: string;
  server: Server;
  onChange(text: string): void;
  /** Gets the first error in the text, or an empty string. */
  onProblem(message: string): void;
  onRun(): void;
}

export interface Editor {
  setText(text: string): void;
  focus(): void;
  destroy(): void;
}
