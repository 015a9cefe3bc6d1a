// A terminal session in a servo. docs/reference/terminal-protocol.md describes the protocol.
// A session is not resumed after its connection was lost.

const element = document.getElementById("terminal");
const status = document.getElementById("terminal-status");
const { FitAddon, Terminal } = await import(element.dataset.xterm);

// The content policy accepts only styles with the nonce of this page.
const create = document.createElement.bind(document);
document.createElement = (name, options) => {
    const made = create(name, options);
    if (name === "style") made.nonce = element.nonce;
    return made;
};

const INPUT = 1, RESIZE = 3, OUTPUT = 5, ERRORS = 6, TAKEN = 7, EXIT = 8;
const MAX_CONTENT = 32 * 1024;

const terminal = new Terminal({ screenReaderMode: true, fontSize: 14, lineHeight: 1.2 });
const fit = new FitAddon();
terminal.loadAddon(fit);
terminal.open(element);
fit.fit();

const url = new URL(element.dataset.session, location.href);
url.protocol = url.protocol.replace("http", "ws");
const socket = new WebSocket(url);
socket.binaryType = "arraybuffer";

let isOpen = false, hasEnded = false;
let processed = 0, rest = new Uint8Array();
let room = 1024 * 1024, typed = [];

function send(kind, content) {
    const packet = new DataView(new ArrayBuffer(6 + content.length));
    packet.setUint8(1, kind);
    packet.setUint32(2, content.length);
    new Uint8Array(packet.buffer).set(content, 6);
    socket.send(packet.buffer);
}

function tellProcessed() {
    const packet = new DataView(new ArrayBuffer(9));
    packet.setUint8(0, 1);
    packet.setBigUint64(1, BigInt(processed));
    socket.send(packet.buffer);
}

function sendTyped() {
    while (isOpen && typed.length > 0 && typed[0].length <= room) {
        const content = typed.shift();
        room -= content.length;
        send(INPUT, content);
    }
}

function sendSize() {
    if (!isOpen) return;
    const size = new DataView(new ArrayBuffer(4));
    size.setUint16(0, terminal.cols);
    size.setUint16(2, terminal.rows);
    send(RESIZE, new Uint8Array(size.buffer));
}

function take(kind, content) {
    if (kind === OUTPUT || kind === ERRORS) {
        terminal.write(content);
    } else if (kind === TAKEN) {
        room += new DataView(content.buffer, content.byteOffset).getUint32(0);
        sendTyped();
    } else if (kind === EXIT) {
        end(`The command exited with code ${content[0]}.`);
    }
}

function end(text) {
    if (hasEnded) return;
    hasEnded = true;
    terminal.options.disableStdin = true;
    status.textContent = text;
}

socket.onopen = () => {
    const session = Array.from(crypto.getRandomValues(new Uint8Array(16)), (byte) => byte.toString(16).padStart(2, "0"));
    const size = { columns: terminal.cols, rows: terminal.rows, kind: "xterm-256color" };
    const command = "if command -v bash >/dev/null; then exec bash; else exec sh; fi";
    socket.send(JSON.stringify({ session: session.join(""), command, terminal: size }));
    tellProcessed();
};

socket.onmessage = ({ data }) => {
    if (typeof data === "string") {
        end(JSON.parse(data).error.message);
        return;
    }
    const packet = new Uint8Array(data);
    if (packet[0] === 1) {
        if (!isOpen) status.textContent = "Connected.";
        isOpen = true;
        sendTyped();
        return;
    }
    const stream = new Uint8Array(rest.length + packet.length - 1);
    stream.set(rest);
    stream.set(packet.subarray(1), rest.length);
    let at = 0;
    while (stream.length - at >= 5) {
        const length = new DataView(stream.buffer, at + 1).getUint32(0);
        if (stream.length - at < 5 + length) break;
        take(stream[at], stream.slice(at + 5, at + 5 + length));
        at += 5 + length;
    }
    rest = stream.slice(at);
    processed += packet.length - 1;
    tellProcessed();
};

socket.onclose = () => end("The connection was lost. Load the page again for a new session.");

terminal.onData((text) => {
    const bytes = new TextEncoder().encode(text);
    for (let at = 0; at < bytes.length; at += MAX_CONTENT) typed.push(bytes.subarray(at, at + MAX_CONTENT));
    sendTyped();
});
terminal.onResize(sendSize);
new ResizeObserver(() => fit.fit()).observe(element);

// The terminal takes all other keys, also Tab.
terminal.attachCustomKeyEventHandler((event) => {
    if (event.key !== "F6") return true;
    if (event.type === "keydown") document.getElementById("leave").focus();
    return false;
});
terminal.focus();
