package notes;

import jakarta.persistence.Entity;
import jakarta.persistence.Id;

@Entity(name = "notes")
public class Note {
    @Id public String text;
}
