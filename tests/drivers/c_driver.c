// The client matrix's driver for ZooKeeper's C client. tests/deployment/originals/client_matrix/driver.rs defines the protocol.

#include <semaphore.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <zookeeper.h>

static const int SESSION_TIMEOUT_MS = 30000;
static const char CREDENTIALS[] = "alice:secret";

static sem_t connected;

// Prints the response to a request, and frees the request's copy of the key.
static void respond(int code, const char *operation, const void *key, const char *value, int length) {
    if (code == ZOK) {
        printf("%s %s%s%.*s\n", operation, (const char *)key, length > 0 ? " " : "", length, value);
    } else {
        printf("error %s\n", zerror(code));
    }
    free((void *)key);
}

static void on_put(int code, const struct Stat *stat, const void *key) {
    respond(code, "put", key, "", 0);
}

static void on_get(int code, const char *value, int length, const struct Stat *stat, const void *key) {
    respond(code, "get", key, value, length);
}

static void on_watch(int code, const char *value, int length, const struct Stat *stat, const void *key) {
    respond(code, "watch", key, "", 0);
}

static void on_event(zhandle_t *client, int type, int state, const char *key, void *context) {
    if (type == ZOO_CHANGED_EVENT) {
        printf("event %s\n", key);
    } else if (type == ZOO_SESSION_EVENT && state == ZOO_CONNECTED_STATE) {
        sem_post(&connected);
    }
}

static zhandle_t *open_client(const char *address, const char *certificates) {
    if (!certificates) {
        return zookeeper_init(address, on_event, SESSION_TIMEOUT_MS, NULL, NULL, 0);
    }
    char *files;
    if (asprintf(&files, "%1$s/ca.crt,%1$s/client.crt,%1$s/client.key,unused", certificates) < 0) {
        return NULL;
    }
    return zookeeper_init_ssl(address, files, on_event, SESSION_TIMEOUT_MS, NULL, NULL, 0);
}

int main(int count, char **arguments) {
    // OpenSSL writes without MSG_NOSIGNAL.
    signal(SIGPIPE, SIG_IGN);
    setlinebuf(stdout);
    sem_init(&connected, 0, 0);
    zhandle_t *client = open_client(arguments[1], count > 2 ? arguments[2] : NULL);
    if (!client) {
        perror("cannot create the client");
        return 1;
    }
    sem_wait(&connected);
    if (count > 2) {
        zoo_add_auth(client, "digest", CREDENTIALS, strlen(CREDENTIALS), NULL, NULL);
    }
    puts("ready");

    char *line = NULL;
    size_t capacity = 0;
    while (getline(&line, &capacity, stdin) > 0) {
        const char *operation = strtok(line, " \n");
        const char *key = strtok(NULL, " \n");
        const char *value = strtok(NULL, " \n");
        char *context = strdup(key);
        int code;
        if (strcmp(operation, "put") == 0) {
            code = zoo_aset(client, key, value, strlen(value), -1, on_put, context);
        } else if (strcmp(operation, "get") == 0) {
            code = zoo_aget(client, key, 0, on_get, context);
        } else {
            code = zoo_aget(client, key, 1, on_watch, context);
        }
        if (code != ZOK) {
            respond(code, operation, context, "", 0);
        }
    }
    return 0;
}
